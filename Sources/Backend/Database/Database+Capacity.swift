// The limits that the C API checks and reports.

extension Database {
  package static func isValidTreeName(_ name: String) -> Bool { isTreeName(name) && !CompressedName.isReserved(name) }

  /// The size beyond which the file cannot grow.
  package var fileBytesMax: UInt64 { store.capacity }

  package var readersMax: Int { readers.capacity }

  /// Whether reads may have to wait for the disk.
  package var isLargerThanMemory: Bool { MemoryLimit.isExceeded(by: sizes.fileBytes) }
}
