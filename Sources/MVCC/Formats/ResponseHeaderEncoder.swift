// Encodes the ResponseHeader that starts every response: cluster_id 1, member_id 2, revision 3, raft_term 4. The IDs
// never change, so they are encoded once and copied into each response as three words.

struct ResponseHeaderEncoder: Sendable {
  /// The maximum size of the tag, length, IDs, revision and term. `write` may touch this many bytes.
  static let maxSize = 2 + 24 + 11 + 11

  private var ids: (UInt64, UInt64, UInt64) = (0, 0, 0)
  private var idsCount = 0

  init(_ identity: StoreIdentity) {
    var count = 0
    withUnsafeMutableBytes(of: &ids) { bytes in
      guard let start = bytes.baseAddress else { return }
      var at = start
      if identity.clusterID != 0 { at = writeVarint(identity.clusterID, writeByte(1 << 3, at)) }
      if identity.memberID != 0 { at = writeVarint(identity.memberID, writeByte(2 << 3, at)) }
      count = at - start
    }
    idsCount = count
  }

  /// Selects the fields of the header.
  enum Scope {
    /// A top-level response: IDs, revision and term.
    case whole(term: UInt64)
    /// A response inside a TxnResponse: only the revision.
    case part
  }

  @inline(__always)
  func write(_ p: UnsafeMutableRawPointer, revision: UInt64, _ scope: Scope) -> UnsafeMutableRawPointer {
    guard case .whole(let term) = scope else {
      let at = writeVarint(revision, writeByte(3 << 3, p + 2))
      p.storeBytes(of: ResponseTag.header, as: UInt8.self)
      p.storeBytes(of: UInt8(truncatingIfNeeded: at - p - 2), toByteOffset: 1, as: UInt8.self)
      return at
    }
    return write(p, revision: revision, term: term)
  }

  /// Writes field 1 of a response at `p`, which must have space for `maxSize` bytes. Returns the end of the field.
  @inline(__always)
  func write(_ p: UnsafeMutableRawPointer, revision: UInt64, term: UInt64) -> UnsafeMutableRawPointer {
    // The body has at most 22 + 11 + 11 bytes, so its length fits in one byte.
    p.storeBytes(of: ResponseTag.header, as: UInt8.self)
    let body = p + 2
    body.storeBytes(of: ids.0, as: UInt64.self)
    body.storeBytes(of: ids.1, toByteOffset: 8, as: UInt64.self)
    body.storeBytes(of: ids.2, toByteOffset: 16, as: UInt64.self)
    var at = body + idsCount
    if revision != 0 { at = writeVarint(revision, writeByte(3 << 3, at)) }
    if term != 0 { at = writeVarint(term, writeByte(4 << 3, at)) }
    p.storeBytes(of: UInt8(truncatingIfNeeded: at - body), toByteOffset: 1, as: UInt8.self)
    return at
  }
}

/// Protobuf tags of response fields.
enum ResponseTag {
  static let header: UInt8 = 1 << 3 | 2
  static let rangeKVs: UInt8 = 2 << 3 | 2
  static let rangeMore: UInt8 = 3 << 3
  static let rangeCount: UInt8 = 4 << 3
  static let putPrevKV: UInt8 = 2 << 3 | 2
  static let deleted: UInt8 = 2 << 3
  static let deletePrevKVs: UInt8 = 3 << 3 | 2
  static let keyValueKey: UInt8 = 1 << 3 | 2
}

/// The maximum size of a KeyValue, excluding its key and fields: two tags and two lengths.
let keyValueOverhead = 2 + 10 + 10

/// Bytes that `writeKeyValue` writes.
@inline(__always)
func keyValueSize(key: Int, fields: Int) -> Int {
  let size = 1 &+ varintSize(UInt64(key)) &+ key &+ fields
  return 1 &+ varintSize(UInt64(size)) &+ size
}

/// Writes a KeyValue message under `tag`: the key, then the record's fields verbatim. `p` must have space for
/// `keyValueOverhead + key.count + fields.count` bytes.
@inline(__always)
func writeKeyValue(
  _ p: UnsafeMutableRawPointer, tag: UInt8, key: UnsafeRawBufferPointer, fields: UnsafeRawBufferPointer
) -> UnsafeMutableRawPointer {
  var at = writeKey(p, tag: tag, key: key, fieldsSize: fields.count)
  if let source = fields.baseAddress { at.copyMemory(from: source, byteCount: fields.count) }
  at += fields.count
  return at
}

/// Writes a KeyValue message up to the end of its key. The caller appends `fieldsSize` bytes of fields 2…6.
@inline(__always)
func writeKey(
  _ p: UnsafeMutableRawPointer, tag: UInt8, key: UnsafeRawBufferPointer, fieldsSize: Int
) -> UnsafeMutableRawPointer {
  let size = 1 &+ varintSize(UInt64(key.count)) &+ key.count &+ fieldsSize
  var at = writeVarint(UInt64(size), writeByte(tag, p))
  at = writeVarint(UInt64(key.count), writeByte(ResponseTag.keyValueKey, at))
  if let source = key.baseAddress { at.copyMemory(from: source, byteCount: key.count) }
  return at + key.count
}
