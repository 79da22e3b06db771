// A page with its overflow pages, or the inline page of a small bucket: an array of elements, followed by their keys
// and values.
//
//   header          id u64, flags u16, elements u16, overflow pages u32
//   branch element  key offset u32, key size u32, child u64
//   leaf element    flags u32 (1: a bucket), key offset u32, key size u32, value size u32
//
// Offsets are relative to the start of the element.

final class BoltPage {
  static let headSize = 16
  static let elementSize = 16

  let id: UInt64
  let isLeaf: Bool
  let count: Int
  private let memory: UnsafeMutableRawBufferPointer
  private var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(memory) }

  /// Takes ownership of `memory`, even if it throws.
  init(_ memory: UnsafeMutableRawBufferPointer, id: UInt64) throws(BoltError) {
    self.memory = memory
    self.id = id
    let bytes = UnsafeRawBufferPointer(memory)
    let flags = bytes.count >= BoltPage.headSize ? bytes.number(8, UInt16.self) : 0
    isLeaf = flags == 2
    count = bytes.count >= BoltPage.headSize ? Int(bytes.number(10, UInt16.self)) : 0
    guard flags == 1 || flags == 2, BoltPage.headSize + count * BoltPage.elementSize <= bytes.count else {
      throw damaged("neither a branch nor a leaf")
    }
    guard isLeaf || count > 0 else { throw damaged("a branch without children") }
  }

  deinit { memory.deallocate() }

  func child(_ i: Int) -> UInt64 { bytes.number(BoltPage.headSize + i * BoltPage.elementSize + 8, UInt64.self) }

  /// Pointers are valid as long as the page is.
  func item(_ i: Int) throws(BoltError) -> BoltItem {
    let element = BoltPage.headSize + i * BoltPage.elementSize
    let keyAt = element + Int(bytes.number(element + 4, UInt32.self))
    let valueAt = keyAt + Int(bytes.number(element + 8, UInt32.self))
    let end = valueAt + Int(bytes.number(element + 12, UInt32.self))
    guard keyAt >= BoltPage.headSize + count * BoltPage.elementSize, end <= bytes.count else {
      throw damaged("element \(i) is out of bounds")
    }
    return BoltItem(
      key: UnsafeRawBufferPointer(rebasing: bytes[keyAt..<valueAt]),
      value: UnsafeRawBufferPointer(rebasing: bytes[valueAt..<end]),
      isBucket: bytes.number(element, UInt32.self) & 1 != 0)
  }

  func damaged(_ why: String) -> BoltError { .damaged(page: id, why: why) }
}

/// A key-value pair of a bucket, or a nested bucket.
package struct BoltItem {
  package let key: UnsafeRawBufferPointer
  package let value: UnsafeRawBufferPointer
  package let isBucket: Bool
}
