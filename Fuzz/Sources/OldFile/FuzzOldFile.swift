// A file that an earlier release stored, with changed pages and right checksums. The old reader must give entries in
// order or a typed error, and the conversion of a file that it accepts must be intact and have the same entries.

import CNeedletail
import Glibc

@testable import NeedletailBackend

/// A file of Tests/Released. Each input changes a few pages on the disk, and restores them.
private struct ReleasedFile {
  let path: String
  let bytes: [UInt8]
  let pageSize: Int
  /// The offsets of the meta pages, and of the pages that have a header.
  let metas: [Int]
  let pages: [Int]

  static let all = [
    ReleasedFile("0.5.0", "closed/data.ntdb"), ReleasedFile("0.6.0", "duplicates/data.ntdb"),
    ReleasedFile("0.4.0", "shared/data.ntdb"), ReleasedFile("0.4.0", "pages-512/data.ntdb"),
    ReleasedFile("0.2.0", "engine.db"),
  ]

  private init(_ release: String, _ name: String) {
    let source = realpath(#filePath, nil).map { String(cString: $0) } ?? ""
    let root = source.split(separator: "/").dropLast(4).joined(separator: "/")
    let directory = Scratch.directory("released-\(release)-\(name.prefix { $0 != "/" })")
    let archive = "/\(root)/Tests/Released/\(release)/data/stored.tar.zst"
    let arguments = ["tar", "--zstd", "-C", directory, "-xf", archive, name].map { (word: String) in strdup(word) }
    var (child, status): (pid_t, Int32) = (0, -1)
    if posix_spawnp(&child, "tar", nil, nil, arguments + [nil], environ) == 0 {
      // libFuzzer's timer interrupts the wait.
      while waitpid(child, &status, 0) < 0, errno == EINTR {}
    }
    path = "\(directory)/\(name)"
    guard status == 0, let file = try? FileLock.open(path, access: O_RDONLY) else {
      fatalError("cannot unpack \(archive)")
    }
    let data = file.read(count: file.fileSize)
    file.release()
    func u32(_ offset: Int) -> Int {
      data.withUnsafeBytes { Int($0.loadUnaligned(fromByteOffset: offset, as: UInt32.self)) }
    }
    let pageSize = u32(12)
    (bytes, self.pageSize, metas) = (data, pageSize, [0, max(4096, pageSize)])
    pages = stride(from: 2 * max(4096, pageSize), to: data.count, by: pageSize).filter { u32($0 + 4) * pageSize == $0 }
  }

  func write(_ pages: [Int: [UInt8]]) {
    let file = open(path, O_WRONLY | O_CLOEXEC)
    defer { close(file) }
    for (offset, page) in pages { precondition(pwrite(file, page, page.count, offset) == page.count) }
  }
}

func fuzzOldFile(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  let file = input.pick(ReleasedFile.all)
  var (before, changed): ([Int: [UInt8]], [Int: [UInt8]]) = ([:], [:])
  for _ in 0..<input.byte() & 7 {
    let isMeta = input.byte() & 7 == 0
    let offset = isMeta ? input.pick(file.metas) : file.pages[Int(input.number(2)) % file.pages.count]
    let original = Array(file.bytes[offset...].prefix(isMeta ? 4096 : file.pageSize))
    var page = changed[offset] ?? original
    for _ in 0...input.byte() & 3 { page[Int(input.number(input.bool() ? 2 : 1)) % page.count] = input.byte() }
    if input.byte() & 15 != 15 { forgeOldChecksum(&page, isMeta: isMeta) }
    (before[offset], changed[offset]) = (original, page)
  }
  file.write(changed)
  defer { file.write(before) }

  _ = try? OldDatabase(path: file.path, skipsDamage: true).map(orderedChecksum)
  var options = DatabaseOptions()
  (options.readOnly, options.warn) = (true, { _ in })
  options.conversionSystem.temporaryDirectory = { Scratch.path(".") }
  guard let old = try? OldDatabase(path: file.path), old.check().isClean else {
    precondition(!changed.isEmpty, "an unchanged file is rejected")
    return (try? Database.open(file.path, options))?.close() ?? ()
  }
  do {
    let copy = try Database.open(file.path, options)
    defer { copy.close() }
    let (report, found, wanted) = (try copy.check(), try checksum(of: copy), try orderedChecksum(of: old))
    precondition(report.isClean, "the copy is corrupt: \(report.problems)")
    precondition(found == wanted, "the copy has other entries")
  } catch {
    fatalError("a sound file is rejected: \(error)")
  }
}

private func forgeOldChecksum(_ page: inout [UInt8], isMeta: Bool) {
  // The checksum of a run covers only its header.
  let covered = Array(isMeta ? page[..<4092] : page[4..<(page[16] == 3 ? 32 : page.count)])
  let checksum = nt_crc32c(0, covered, covered.count)
  page.withUnsafeMutableBytes { $0.storeBytes(of: checksum, toByteOffset: isMeta ? 4092 : 0, as: UInt32.self) }
}

/// Copies the bytes, so that the sanitizer checks their range.
private func extend(_ checksum: inout UInt32, _ bytes: UnsafeRawBufferPointer) {
  checksum = nt_crc32c(checksum &+ 1, [UInt8](bytes), bytes.count)
}

private func orderedChecksum(of old: OldDatabase) throws -> UInt32 {
  var (checksum, last): (UInt32, (tree: Int, key: [UInt8])) = (0, (-1, []))
  try old.forEach { tree, key, value in
    precondition(tree > last.tree || last.key.withUnsafeBytes { compareKeys($0, key) } < 0, "keys do not ascend")
    last = (tree, [UInt8](key))
    for part in [key, value] { extend(&checksum, part) }
  }
  return checksum
}

private func checksum(of database: Database) throws -> UInt32 {
  let reader = try database.makeReader()
  defer { reader.free() }
  let view = reader.pin()
  defer { reader.unpin() }
  var checksum: UInt32 = 0
  for tree in 0..<view.treeCount {
    var cursor = view.tree(TreeID(UInt8(tree))).cursor()
    var isValid = try cursor.first()
    while isValid {
      extend(&checksum, try cursor.key)
      extend(&checksum, try cursor.value)
      isValid = try cursor.next()
    }
  }
  return checksum
}
