// Reading, writing and replacing files.
import Glibc
import NeedletailSystem
import TestSupport
import Testing

private typealias PlainFile = File<SystemError>

@Suite struct FileTests {
  private let directory: TemporaryDirectory
  private let path: String

  init() throws {
    directory = try TemporaryDirectory()
    path = directory.file("file")
  }

  @Test(arguments: [0, 1, 4096, 4097, 1 << 20]) func partialAndInterruptedWritesContinue(count: Int) throws {
    let bytes = (0..<count).map { UInt8(truncatingIfNeeded: $0 % 251) }
    var (calls, isInterrupted) = (FileCalls(), false)
    calls.write = { descriptor, rest in
      isInterrupted.toggle()
      errno = EINTR
      return isInterrupted ? -1 : write(descriptor, rest.baseAddress, (rest.count + 1) / 2)
    }
    try PlainFile.replace(path, with: bytes, calls: calls)
    #expect(try PlainFile(path).readAll(mebibytes: 1) == bytes)
    #expect(try PlainFile(path).read(5_000, at: 1) == Array(bytes.dropFirst().prefix(5_000)))
  }

  @Test func anErrorNamesTheCallThePathAndTheLimit() throws {
    #expect(try PlainFile.start(of: path, 1) == nil)
    let missing = #expect(throws: SystemError.self) { _ = try PlainFile(path) }
    #expect(missing?.description == "open \(path): No such file or directory")
    #expect(throws: SystemError("read", directory.path, code: EISDIR)) { try PlainFile.start(of: directory.path, 1) }
    let endless = #expect(throws: SystemError.self) { try PlainFile("/dev/zero").readAll(mebibytes: 1) }
    #expect(endless?.description == "read /dev/zero: the file is larger than 1 MiB")
  }

  /// The data is on disk before the name is, and the name before the call returns. Each call fails in turn.
  @Test(arguments: 1...7) func aReplacementIsAtomicAndDurable(failing: Int) throws {
    try PlainFile.replace(path, with: [1])
    var (calls, made) = (FileCalls(), [String]())
    func call(_ name: String, _ body: () -> Int32) -> Int32 {
      made.append(name)
      errno = ENOSPC
      return made.count == failing ? -1 : body()
    }
    calls.open = { name, flags, mode in call("open \(name)") { open(name, flags, mode) } }
    calls.write = { file, bytes in Int(call("write") { Int32(write(file, bytes.baseAddress, bytes.count)) }) }
    calls.sync = { file in call("sync") { fsync(file) } }
    calls.rename = { old, new in call("rename") { rename(old, new) } }
    let isDone = (try? PlainFile.replace(path, with: [2, 3], calls: calls)) != nil
    let all = ["open \(path).tmp", "write", "sync", "rename", "open \(directory.path)", "sync"]
    #expect(made == Array(all.prefix(failing)) && isDone == (failing > all.count))
    #expect(try PlainFile(path).read(9) == (failing > 4 ? [2, 3] : [1]))
  }

  @Test func aReplacementDoesNotWriteThroughALeftoverLink() throws {
    try PlainFile.replace(directory.file("other"), with: [1])
    symlink(directory.file("other"), path + ".tmp")
    try PlainFile.replace(path, with: [2])
    #expect(try PlainFile(directory.file("other")).read(9) == [1] && directory.names == ["file", "other"])
  }

  @Test func publishingNeverReplacesAFile() throws {
    for (name, byte) in [("a", 1), ("b", 2)] { try PlainFile.replace(directory.file(name), with: [UInt8(byte)]) }
    try PlainFile.publish(directory.file("a"), as: path)
    #expect(throws: SystemError("create", path, code: EEXIST)) { try PlainFile.publish(directory.file("b"), as: path) }
    #expect(try PlainFile(path).read(9) == [1] && directory.names == ["b", "file"])
  }

  @Test func aNameThatIsNotUTF8IsListedAndOpened() throws {
    let name = String(systemPath: [0x61, CChar(truncatingIfNeeded: 0xE9), 0])
    try PlainFile.makeDirectory(path + "/" + name + "/below")
    #expect(try PlainFile.names(in: path) == [name] && PlainFile.names(in: path + "/" + name) == ["below"])
  }
}
