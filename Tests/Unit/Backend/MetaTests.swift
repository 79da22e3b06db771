// Opening rejects meta page values that no writer produces, even if the checksum is valid.

import CNeedletail
import Glibc
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct MetaTests {
  /// Offset, bytes and value of a field of both meta pages.
  private static let impossible: [(String, Int, Int, UInt64)] = [
    ("page size", 12, 4, 1000), ("page size", 12, 4, 0), ("checkpoint", 16, 8, 0), ("checkpoint", 16, 8, .max),
    ("transaction", 24, 8, 0), ("transaction", 24, 8, 1 << 63), ("no room for a transaction", 24, 8, 1 << 62 - 1),
    ("pages", 32, 8, 0), ("pages", 32, 8, 1), ("pages", 32, 8, 1 << 40), ("pages", 32, 8, .max), ("trees", 48, 4, 50),
    ("trees", 48, 4, .max >> 32), ("name's length", 128, 1, 32),
    ("name", 129, 1, 0xFF), ("root beyond the end", 160, 4, .max >> 32), ("root in the meta pages", 160, 4, 1),
    ("no root but entries", 160, 4, 0), ("level", 164, 4, 24), ("level", 164, 4, .max >> 32),
    ("entries", 168, 8, 1 << 63), ("entries", 168, 8, 1 << 40),
  ]

  @Test func openRejectsImpossibleMetaPageValues() throws {
    let patient = try Patient(pageSize: 512)
    for (what, offset, count, value) in Self.impossible {
      let victim = patient.copy()
      for slot in [0, metaSize] {
        var meta = victim.store.bytes(at: slot, count: metaSize)
        meta.withUnsafeMutableBytes { buffer in
          guard let page = buffer.baseAddress else { return }
          for i in 0..<count {
            page.storeBytes(of: UInt8(truncatingIfNeeded: value >> (8 * i)), toByteOffset: offset + i, as: UInt8.self)
          }
          page.setU32(metaSize - 4, nt_crc32c(0, page, metaSize - 4))
        }
        victim.store.damage(meta, at: slot)
      }
      do {
        let database = try victim.open()
        database.close()
        Issue.record("\(what) \(value) was taken")
      } catch is DatabaseError {}
    }
  }

  @Test(arguments: [0, 1, 2, 3, 5] as [UInt32]) func aMetaPageOfAnyOtherVersionIsRejected(version: UInt32) throws {
    let page = UnsafeMutableRawPointer.allocate(byteCount: metaSize, alignment: 16)
    defer { page.deallocate() }
    let meta = Meta(checkpoint: 1, transaction: 1, pages: 16, storeID: 1)
    page.copyMemory(from: meta.bytes(pageSize: 4096), byteCount: metaSize)
    #expect(try UnsafeRawPointer(page).u32(8) == 4 && Meta(decoding: page, fileSize: 1 << 16) == meta)
    page.setU32(8, version)
    page.setU32(metaSize - 4, nt_crc32c(0, page, metaSize - 4))
    #expect(throws: Meta.Problem.version(version)) { try Meta(decoding: page, fileSize: 1 << 16) }
  }

  /// A file of zeros is an interrupted creation. A writable open completes it, and a read-only open changes nothing.
  @Test func aFileOfZerosOpensAsANewDatabase() throws {
    let directory = try TemporaryDirectory()
    for length in [1, 4095, 4096, 4097, 8192, 65536, 2 << 20] {
      let path = directory.file("db\(length)")
      let file = open(path, O_RDWR | O_CREAT, 0o600)
      #expect(ftruncate(file, off_t(length)) == 0)
      close(file)
      var options = DatabaseOptions()
      options.readOnly = true
      #expect(throws: DatabaseError.self) { try Database.open(path, options) }
      let database = try Database.open(path)
      #expect(try database.check().isClean)
      database.close()
    }
  }

  /// A truncated file gives an error and never a read beyond its end, even if its meta page matches the length.
  @Test(arguments: [512, 4096, 65536]) func openRejectsAFileTruncatedToAnyLength(pageSize: Int) throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    let database = try Database.open(path, options(pageSize: pageSize))
    try database.write { batch in
      let tree = try batch.openTree("t")
      for i in 0..<200 { try batch.put(tree, KeyShape.sharedPrefix.key(i, keyMax: 100), [1, 2, 3]) }
    }
    try database.checkpoint()
    database.close()
    let file = open(path, O_RDWR)
    defer { close(file) }
    var lengths = [1, 100, 511, 513, 4095, 4097, 8191, 8193, 1 << 20]
    for i in 1...40 { lengths.append(i * 512) }
    for i in 1...20 { lengths.append(i * 4096) }
    for i in 1...4 { lengths.append(i * 65536) }
    let size = Int(lseek(file, 0, SEEK_END))
    for length in Set(lengths).sorted(by: >) where length < size {
      #expect(ftruncate(file, off_t(length)) == 0)
      #expect(throws: DatabaseError.self, "\(length) bytes") { try Database.open(path) }
      var meta = [UInt8](repeating: 0, count: metaSize)
      guard length >= metaSize, pread(file, &meta, metaSize, 0) == metaSize else { continue }
      let whole = meta
      meta.withUnsafeMutableBytes { buffer in
        guard let page = buffer.baseAddress else { return }
        page.setU64(32, UInt64(length / pageSize))
        page.setU32(metaSize - 4, nt_crc32c(0, page, metaSize - 4))
      }
      #expect(pwrite(file, meta, metaSize, 0) == metaSize)
      for readOnly in [true, false] {
        var options = DatabaseOptions()
        options.readOnly = readOnly
        // A longer piece may be a whole database.
        (try? Database.open(path, options))?.close()
      }
      #expect(pwrite(file, whole, metaSize, 0) == metaSize)
    }
  }

  /// If the newest meta page is zeroed, the previous checkpoint is intact but lacks stored data, so the open must fail.
  @Test func aZeroedMetaPageFailsTheOpenOnlyIfItIsTheNewest() throws {
    for isNewest in [true, false] {
      let store = SimulatedPageStore()
      let database = try Database(store: store, path: "zeros", options: options(pageSize: 512))
      let tree = try database.write { try $0.openTree("t") }
      for i in 0..<3 as Range<UInt8> {
        try database.write { try $0.put(tree, [i], [i]) }
        try database.checkpoint()
      }
      database.close()
      let metas = [0, metaSize].map { try? Meta(decoding: store.base + $0, fileSize: store.size).checkpoint }
      let newest = (metas[0] ?? 0) > (metas[1] ?? 0) ? 0 : metaSize
      store.damage([UInt8](repeating: 0, count: metaSize), at: isNewest ? newest : metaSize - newest)
      if isNewest {
        #expect(throws: DatabaseError.self) {
          try Database(store: store, path: "zeros", options: options(pageSize: 512))
        }
      } else {
        let again = try Database(store: store, path: "zeros", options: options(pageSize: 512))
        #expect(try again.withSnapshot { try $0.tree(tree).value([2]) } == [2])
        again.close()
      }
    }
  }
}
