// Validation of what C callers pass.

import CNeedletailAPI

extension nt_bytes {
  /// Gives an empty value a non-NULL address, because a NULL `data` means that the key is missing.
  @inline(__always) init(_ bytes: UnsafeRawBufferPointer) {
    self.init(data: bytes.baseAddress ?? UnsafeRawPointer(("" as StaticString).utf8Start), size: bytes.count)
  }

  @inline(__always) func asKey() throws(Failure) -> UnsafeRawBufferPointer {
    try checked("key", 1, Int(NT_KEY_MAX))
  }

  func asSeekKey() throws(Failure) -> UnsafeRawBufferPointer { try checked("key", 0, Int(NT_KEY_MAX)) }

  /// The engine checks the length of a name.
  func asName() throws(Failure) -> UnsafeRawBufferPointer { try checked("tree name", 0, Int(NT_KEY_MAX)) }

  func asValue() throws(Failure) -> UnsafeRawBufferPointer { try checked("value", 0, Int(NT_VALUE_MAX)) }

  @inline(__always)
  private func checked(_ what: StaticString, _ least: Int, _ most: Int) throws(Failure) -> UnsafeRawBufferPointer {
    guard _fastPath(size >= least && size <= most && (data != nil || size == 0)) else {
      throw rejection(what, least, most)
    }
    return UnsafeRawBufferPointer(start: data, count: size)
  }

  @inline(never) private func rejection(_ what: StaticString, _ least: Int, _ most: Int) -> Failure {
    if size >= least, size <= most { return .invalid("the \(what) has a size, but its data is NULL") }
    return .invalid("invalid \(what) length \(UInt(bitPattern: size)): expected \(least) to \(most) bytes")
  }
}

struct Flags {
  private let bits: Int

  @inline(__always) init(_ flags: UInt32, allowed: Int) throws(Failure) {
    bits = Int(flags)
    guard bits & ~allowed == 0 else { throw .unknownFlags(flags) }
  }

  func hasAny(_ flags: Int) -> Bool { bits & flags != 0 }
}

/// Checks the `size` field with which a structure begins, and returns it. A newer header may have added fields.
@discardableResult
func checkSize<Structure>(of structure: UnsafePointer<Structure>) throws(Failure) -> Int {
  let size = Int(UnsafeRawPointer(structure).load(as: UInt32.self))
  guard MemoryLayout<Structure>.size...256 ~= size else {
    throw .invalid("invalid size field \(size): set it to sizeof(\(Structure.self))")
  }
  return size
}

/// Checks the length of a caller's array. No process has room for a larger one.
@inline(__always) func checkCount(_ count: Int, of what: StaticString) throws(Failure) {
  guard 0..<(1 << 43) ~= count else { throw .invalid("invalid number of \(what) \(UInt(bitPattern: count))") }
}
