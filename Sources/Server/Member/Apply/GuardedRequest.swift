// Recognizes a `GuardedWrite` in a TxnRequest, without the general parser. Any unusual encoding is left to that.
import NeedletailMVCC
import NeedletailMessages

/// The outline of a transaction with one comparison, one write and an optional get on failure, each of a single key.
/// Finding it is several times cheaper than decoding it.
package struct GuardedRequest {
  fileprivate let comparedKey, write: Fields
  fileprivate let relation, target: UInt64
  /// The comparison's constant.
  fileprivate var number: UInt64 = 0
  fileprivate var value: Fields?
  fileprivate let isPut: Bool
  fileprivate var get: UnsafeRawBufferPointer?

  package var key: UnsafeRawBufferPointer { comparedKey.bytes }

  package init?(_ body: UnsafeRawBufferPointer) {
    guard let start = body.baseAddress else { return nil }
    var rest = Fields(at: start, end: start + body.count)
    guard var condition = rest.take(1), var success = rest.take(2) else { return nil }
    let put = success.take(2)
    (relation, target, isPut) = (condition.takeNumber(1), condition.takeNumber(2), put != nil)
    guard relation <= 3, target <= 4, let key = condition.take(3), key.count < 16 << 10,
      let write = put ?? success.take(3),
      success.count == 0, put != nil || Self.deletesOneKey(write)
    else { return nil }
    (comparedKey, self.write) = (key, write)
    // Fields 4 to 8 hold the constants for the targets 0 to 4.
    if target == 3 { value = condition.take(7) } else { number = condition.takeNumber(4 &+ UInt8(target)) }
    if var failure = rest.take(3) {
      guard let range = failure.take(1), let get = PlainGet(range.bytes), failure.count == 0 else { return nil }
      self.get = get.key
    }
    guard condition.count == 0, rest.count == 0 else { return nil }
  }

  private static func deletesOneKey(_ request: Fields) -> Bool {
    var rest = request
    return rest.take(1) != nil && rest.takeNumber(3) <= 1 && rest.count == 0
  }
}

extension GuardedWrite {
  /// Nil unless the TxnRequest has this form. Its key is then shorter than 16 KiB.
  package init?(_ body: UnsafeRawBufferPointer) {
    guard let request = GuardedRequest(body) else { return nil }
    var comparison = Comparison(key: request.key)
    comparison.relation = CompareResult(rawValue: Int32(request.relation))
    comparison.target = CompareTarget(rawValue: Int32(request.target))
    comparison.number = Int64(request.number)
    if let value = request.value { comparison.value = value.bytes }
    let action: Action
    do {
      action =
        request.isPut
        ? .put(PutCommand(try PutRequestView(request.write.bytes)))
        : .delete(DeleteRangeCommand(try DeleteRangeRequestView(request.write.bytes)))
    } catch { return nil }
    self.init(if: comparison, then: action, elseGet: request.get)
  }
}

/// The rest of a message whose fields are expected in order. A malformed field is not taken, and so remains at the end.
private struct Fields {
  var at: UnsafeRawPointer
  let end: UnsafeRawPointer

  var count: Int { end - at }
  var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: at, count: count) }

  /// The content of the next field, if it is length-delimited and has that number.
  @inline(__always) mutating func take(_ number: UInt8) -> Fields? {
    guard let (length, start) = varint(after: number &<< 3 | 2), length <= UInt64(truncatingIfNeeded: end - start)
    else {
      return nil
    }
    at = start + Int(truncatingIfNeeded: length)
    return Fields(at: start, end: at)
  }

  /// The same for an integer, whose default is 0.
  @inline(__always) mutating func takeNumber(_ number: UInt8) -> UInt64 {
    guard let (value, next) = varint(after: number &<< 3) else { return 0 }
    at = next
    return value
  }

  /// Reads at most 63 bits.
  @inline(__always) private func varint(after tag: UInt8) -> (UInt64, end: UnsafeRawPointer)? {
    guard count >= 2, at.load(as: UInt8.self) == tag else { return nil }
    var byte = at.load(fromByteOffset: 1, as: UInt8.self)
    var (value, shift, next) = (UInt64(byte & 0x7f), UInt64(7), at + 2)
    while byte >= 0x80 {
      guard next < end, shift < 63 else { return nil }
      byte = next.load(as: UInt8.self)
      (value, shift, next) = (value | UInt64(byte & 0x7f) &<< shift, shift &+ 7, next + 1)
    }
    return (value, next)
  }
}
