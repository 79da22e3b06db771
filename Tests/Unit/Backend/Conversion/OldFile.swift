// The database files in Tests/Released, and a copy of one for a test.

import CNeedletail
import Foundation
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailBackend

/// All entries of a database, in order.
struct Digest: Equatable {
  var entries: UInt64 = 0
  var checksum: UInt32 = 0

  mutating func add(_ tree: Int, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
    entries += 1
    checksum = nt_crc32c(checksum, [UInt32(tree), UInt32(key.count), UInt32(value.count)], 12)
    for part in [key, value] { if let start = part.baseAddress { checksum = nt_crc32c(checksum, start, part.count) } }
  }
}

extension Database {
  func digest() throws -> Digest {
    let reader = try makeReader()
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    var digest = Digest()
    for tree in 0..<view.treeCount {
      var cursor = view.tree(TreeID(UInt8(tree))).cursor()
      var isValid = try cursor.first()
      while isValid {
        digest.add(tree, try cursor.key, try cursor.value)
        isValid = try cursor.next()
      }
    }
    return digest
  }
}

extension OldDatabase {
  func digest() throws -> Digest {
    var digest = Digest()
    try forEach { digest.add($0, $1, $2) }
    return digest
  }
}

struct OldFile: Sendable, CustomTestStringConvertible {
  let release: String
  let name: String
  /// From a snapshot that release 0.7.0 has saved of the file.
  let digest: Digest

  private init(_ release: String, _ name: String, entries: UInt64, checksum: UInt32) {
    (self.release, self.name, digest) = (release, name, Digest(entries: entries, checksum: checksum))
  }

  var testDescription: String { "\(release) \(name)" }

  /// Two trees of two levels, with runs. Both meta pages have the same contents.
  static let small = OldFile("0.5.0", "closed/data.ntdb", entries: 76, checksum: 0x42C5_812B)
  /// Long keys, packed trees and five levels.
  static let deep = OldFile("0.4.0", "pages-512/data.ntdb", entries: 2788, checksum: 0x9C85_C947)
  /// Version 3. The other meta page is one commit behind.
  static let killed = OldFile("0.4.0", "shared/data.ntdb", entries: 40, checksum: 0x91B0_E039)
  static let wide = OldFile("0.2.0", "engine.db", entries: 160, checksum: 0x96E7_83D7)
  static let largePages = OldFile("0.4.0", "pages-65536/data.ntdb", entries: 2788, checksum: 0x9C85_C947)
  static let all = [
    small, deep, killed, wide, largePages,
    OldFile("0.1.0", "history/member/db", entries: 22, checksum: 0x8E39_C4BD),
    OldFile("0.1.0", "killed/member/db", entries: 0, checksum: 0),
    OldFile("0.3.0", "shared/data.ntdb", entries: 180, checksum: 0x9ED8_5DD3),
    OldFile("0.4.0", "pages-4096/data.ntdb", entries: 2788, checksum: 0x9C85_C947),
    OldFile("0.5.0", "replica/member/db", entries: 10874, checksum: 0xEB19_8384),
    OldFile("0.6.0", "duplicates/data.ntdb", entries: 3010, checksum: 0x5481_CBE9),
    OldFile("0.7.0", "aged/data.ntdb", entries: 1179, checksum: 0x575B_CE84),
    OldFile("0.7.0", "integers/data.ntdb", entries: 98, checksum: 0xA56A_D730),
  ]

  private static let unpacked = Guarded<[String: Data]>([:])

  /// The file, or the one beside it with that suffix.
  func bytes(suffix: String = "") throws -> Data {
    if let bytes = Self.unpacked.withLock({ $0[testDescription + suffix] }) { return bytes }
    let archive = release == "0.1.0" ? "data/\(name.prefix { $0 != "/" })" : "\(release)/data/stored"
    let (tar, pipe) = (Process(), Pipe())
    tar.executableURL = URL(fileURLWithPath: "/usr/bin/env")
    tar.arguments = ["tar", "--zstd", "-xOf", "\(checkout.path)/Tests/Released/\(archive).tar.zst", name + suffix]
    tar.standardOutput = pipe
    try tar.run()
    let bytes = pipe.fileHandleForReading.readDataToEndOfFile()
    tar.waitUntilExit()
    try #require(tar.terminationStatus == 0)
    Self.unpacked.withLock { $0[testDescription + suffix] = bytes }
    return bytes
  }
}

/// A directory with the file "db", and another one for the copies of readers.
struct OldFixture: Sendable {
  let directory: TemporaryDirectory
  let copies: TemporaryDirectory
  let original: Data
  let warnings = Guarded<[String]>([])
  var path: String { directory.file("db") }

  init(_ file: OldFile = .small) throws { try self.init(bytes: file.bytes()) }

  init(bytes: Data) throws {
    (directory, copies, original) = (try TemporaryDirectory(), try TemporaryDirectory(), bytes)
    try bytes.write(to: URL(fileURLWithPath: path))
  }

  func open(_ mode: AccessMode, at other: String? = nil, _ change: (inout DatabaseOptions) -> Void = { _ in }) throws
    -> Database
  {
    var options = DatabaseOptions()
    (options.readOnly, options.shared) = (mode.isReadOnly, mode.isShared)
    (options.takesTurns, options.immutable) = (mode == .turnWriter, mode == .immutable)
    options.warn = { [warnings] warning in warnings.withLock { $0.append(warning) } }
    options.conversionSystem.temporaryDirectory = { [copies] in copies.path }
    change(&options)
    return try Database.open(other ?? path, options)
  }

  func old(skipsDamage: Bool = false) throws -> OldDatabase {
    try #require(try OldDatabase(path: path, skipsDamage: skipsDamage))
  }

  func bytes(_ name: String = "db") -> Data? { FileManager.default.contents(atPath: directory.file(name)) }

  /// Also that no other file is left.
  var isUnchanged: Bool { bytes() == original && directory.names == ["db"] && copies.names.isEmpty }
}

extension Data {
  func number<Number: FixedWidthInteger>(at offset: Int, as _: Number.Type) -> Int {
    withUnsafeBytes { Int(truncatingIfNeeded: $0.loadUnaligned(fromByteOffset: offset, as: Number.self)) }
  }

  mutating func store(_ number: some FixedWidthInteger, at offset: Int) {
    Swift.withUnsafeBytes(of: number) { replaceSubrange(offset..<offset + $0.count, with: $0) }
  }

  /// Forges the checksum of an old page, or of the header of a run.
  mutating func sealOldPage(at offset: Int, pageSize: Int) {
    store(
      nt_crc32c(0, Array(self[offset + 4..<offset + pageSize]), self[offset + 16] == 3 ? 28 : pageSize - 4), at: offset)
  }

  mutating func sealOldMeta(at offset: Int) {
    store(nt_crc32c(0, Array(self[offset..<offset + 4092]), 4092), at: offset + 4092)
  }
}
