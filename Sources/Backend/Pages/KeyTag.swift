// The hash of a stored key that its leaf keeps. It is part of the file's format: see docs/internals/format.md.

/// One multiplication for every 16 bytes. Keys that are made to collide cost one ordered search each.
@inline(__always) func keyTag(_ key: UnsafeRawPointer, _ length: Int) -> Int {
  @inline(__always) func mix(_ a: UInt64, _ b: UInt64) -> UInt64 {
    let product = (a ^ 0x9e37_79b9_7f4a_7c15).multipliedFullWidth(by: b ^ 0xe703_7ed1_a0b4_28db)
    return product.high ^ product.low
  }
  var hash = UInt64(truncatingIfNeeded: length)
  if length < 8 {
    hash = mix(littleEndianWord(key, length), hash)
  } else {
    var at = 0
    while at < length &- 16 {
      hash = mix(key.u64(at), key.u64(at &+ 8) ^ hash)
      at &+= 16
    }
    hash = mix(key.u64(max(0, length &- 16)), key.u64(length &- 8) ^ hash)
  }
  return Int(truncatingIfNeeded: (hash &* 0x9e37_79b9_7f4a_7c15) &>> 48)
}
