// RocksDB throws a C++ exception if it cannot allocate memory or a thread's stack, and its C interface does not catch
// that. This handler reports the error and exits, where the default one aborts.
import Glibc
import Synchronization
import NeedletailSystem

enum UncaughtException {
  private typealias Handler = @convention(c) () -> Void

  /// Unmapped for the report and the cleanup, which allocate memory too.
  private static let spareBytes = 4 << 20
  /// The unsafe globals are set once, before the library is used.
  nonisolated(unsafe) private static var spare: UnsafeMutableRawPointer?
  nonisolated(unsafe) private static var previous: Handler?
  private static let isExiting = Atomic(false)

  /// `library` is a handle from `dlopen`.
  static func install(in library: UnsafeMutableRawPointer) {
    // std::set_terminate.
    guard let symbol = dlsym(library, "_ZSt13set_terminatePFvvE") else { return }
    let setHandler = unsafeBitCast(symbol, to: (@convention(c) (Handler) -> Handler?).self)
    spare = mmap(nil, spareBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    previous = setHandler { UncaughtException.handle() }
  }

  private static func handle() {
    guard errno == ENOMEM else { return previous?() ?? () }
    // Several threads may fail at once.
    while isExiting.exchange(true, ordering: .relaxed) { sleep(1) }
    munmap(spare, spareBytes)
    printError("Error: \(BenchError.noMemory("rocksdb cannot allocate memory within `ulimit -d` or `ulimit -v`"))")
    Interrupt.exit(status: 1)
  }
}
