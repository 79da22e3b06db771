// needletail-fuzz: runs libFuzzer on one target.

import CFuzzer
import Glibc

enum Targets {
  typealias Body = @Sendable (UnsafeRawBufferPointer) -> Void

  static let all: [String: Body] = [
    "fuzz-client": fuzzClient,
    "fuzz-compression": fuzzCompression,
    "fuzz-database": fuzzDatabase,
    "fuzz-dump": fuzzDump,
    "fuzz-frontends": fuzzFrontends,
    "fuzz-grpc": fuzzGRPC,
    "fuzz-grpc-client": fuzzGRPCClient,
    "fuzz-log": fuzzLog,
    "fuzz-old-file": fuzzOldFile,
    "fuzz-reads": fuzzReads,
    "fuzz-record": fuzzRecord,
    "fuzz-shm": fuzzSharedMemory,
    "fuzz-snapshot": fuzzSnapshot,
    "fuzz-step": fuzzStep,
    "fuzz-tls": fuzzTLS,
    "fuzz-tokens": fuzzTokens,
    "fuzz-websocket": fuzzWebSocket,
    "fuzz-words": fuzzWords,
  ]

  /// A static, because libFuzzer's callback cannot capture anything.
  static let selected = CommandLine.arguments.dropFirst().first.flatMap { all[$0] }
}

func isRegularFile(_ path: String) -> Bool {
  var status = stat()
  return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
}

if CommandLine.arguments.dropFirst() == ["--list"] {
  print(Targets.all.keys.sorted().joined(separator: "\n"))
  exit(0)
}
guard Targets.selected != nil else {
  let usage = "usage: needletail-fuzz TARGET [libFuzzer flags] [CORPUS | INPUT...]\n       needletail-fuzz --list\n"
  _ = write(STDERR_FILENO, usage, usage.utf8.count)
  exit(2)
}

// Some targets run commands that print. libFuzzer reports on standard error.
dup2(open("/dev/null", O_WRONLY | O_CLOEXEC), STDOUT_FILENO)

// libFuzzer saves a failing input in its signal handlers, but does not replace those of Swift's backtracer. When a saved
// input is replayed, the backtrace is more useful.
if !CommandLine.arguments.dropFirst(2).contains(where: isRegularFile) {
  for number in [SIGILL, SIGTRAP, SIGABRT, SIGFPE, SIGBUS] { signal(number, SIG_DFL) }
}

// The target's name takes the place of the program's.
var argumentCount = CommandLine.argc - 1
var argumentList: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = CommandLine.unsafeArgv + 1
exit(
  LLVMFuzzerRunDriver(&argumentCount, &argumentList) { data, size in
    Targets.selected?(UnsafeRawBufferPointer(start: data, count: size))
    return 0
  })
