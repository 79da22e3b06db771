// The key and the value at a cursor's position. All of these require `isValid`.

import Glibc

extension Cursor {
  /// The entry's value, in the page or in its overflow run. Inlined, because a call would copy the whole cursor.
  package var value: UnsafeRawBufferPointer {
    @inline(__always) get throws(DatabaseError) {
      precondition(isValid)
      let record = Int(position.slots[position.index])
      guard _fastPath(record <= tree.source.pageSize &- 4) else { throw tree.source.boundsError(leaf.page) }
      let rest = leaf.page.u16(record)
      let length = leaf.page.u16(record &+ 2)
      let start = record &+ 4 &+ rest
      let isLong = leaf.prefixLength &+ rest > tree.source.keyMax
      guard _fastPath(!isLong && length < overflowFlag && start &+ length <= tree.source.pageSize) else {
        return try tree.source.slowValue(of: leaf, position.index)
      }
      return UnsafeRawBufferPointer(start: leaf.page + start, count: length)
    }
  }

  /// The entry's overflow run, if it has one.
  var overflow: OverflowReference? {
    @inline(__always) get throws(DatabaseError) {
      precondition(isValid)
      let record = Int(position.slots[position.index])
      guard leaf.isRecordInside(record, pageSize: tree.source.pageSize) else {
        throw tree.source.boundsError(leaf.page)
      }
      return leaf.overflow(at: record)
    }
  }

  /// The entry's key, assembled in the cursor's buffer: valid until the next call of `key` or `entry`.
  package var key: UnsafeRawBufferPointer {
    mutating get throws(DatabaseError) {
      let stored = try storedKey
      guard _slowPath(stored.count > tree.source.keyMax) else { return stored }
      return try longKey(stored)
    }
  }

  /// A long key's bytes after the first `keyMax`.
  var restOfLongKey: UnsafeRawBufferPointer {
    get throws(DatabaseError) { try tree.source.splitLong(try tree.source.value(of: leaf, position.index), leaf).rest }
  }

  @inline(never) private mutating func longKey(
    _ stored: UnsafeRawBufferPointer
  ) throws(DatabaseError) -> UnsafeRawBufferPointer {
    let (first, rest) = (tree.source.keyMax, try restOfLongKey)
    if keyPool == nil { longBuffer.free() }
    let buffer = try longBuffer.room(bytes: first + rest.count)
    buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: stored[..<first]))
    UnsafeMutableRawBufferPointer(rebasing: buffer[first...]).copyMemory(from: rest)
    return UnsafeRawBufferPointer(buffer)
  }

  /// The key as the page stores it. It differs from `key` only for a long key.
  var storedKey: UnsafeRawBufferPointer {
    @inline(__always) mutating get throws(DatabaseError) {
      precondition(isValid)
      if _slowPath(position.restMax < 0) { copyPrefix() }
      let (record, pageSize) = (Int(position.slots[position.index]), tree.source.pageSize)
      guard record <= pageSize &- 4, let buffer = position.key else { throw tree.source.boundsError(leaf.page) }
      let rest = leaf.page.u16(record)
      guard record &+ 4 &+ rest <= pageSize, rest <= position.restMax &+ labelSize else {
        throw tree.source.boundsError(leaf.page)
      }
      copyShort(leaf.rest(record), to: buffer + position.prefixLength, rest)
      return UnsafeRawBufferPointer(start: buffer, count: position.prefixLength &+ rest)
    }
  }

  /// `key` and `value` together, in half of the instructions.
  @inlinable package var entry: RawEntry {
    @inline(__always) mutating get throws(DatabaseError) {
      precondition(isValid)
      if _slowPath(position.restMax < 0) { copyPrefix() }
      guard let entry = position.plainEntry() else { return try checkedEntry() }
      return (.init(start: entry.key, count: entry.keyLength), .init(start: entry.value, count: entry.valueLength))
    }
  }

  @usableFromInline @inline(never) mutating func checkedEntry() throws(DatabaseError) -> RawEntry {
    let key = try storedKey
    guard key.count <= tree.source.keyMax else {
      if tree.source.isCold { _ = readValuesAhead() }
      return (try longKey(key), try value)
    }
    guard leaf.isOverflow(Int(position.slots[position.index])), let run = try overflow else { return (key, try value) }
    let isRequested = readValuesAhead()
    guard tree.source.scratch == nil else { return (key, try value) }
    let stored = try tree.source.storedValue(
      run, isRequested: isRequested, prefetchesEnd: prefetchesValueEnds)
    return (key, stored)
  }

  /// The prefix stays in the buffer while the leaf stays the same.
  @usableFromInline @inline(never) mutating func copyPrefix() {
    let bytes = tree.source.keyMax &+ LeafPosition.copyWidth
    let buffer = position.key ?? keyPool?.take(bytes: bytes) ?? malloc(bytes).unsafelyUnwrapped
    (position.key, position.keyRest) = (buffer, buffer + leaf.prefixLength)
    position.prefixLength = leaf.prefixLength
    position.restMax = tree.source.keyMax &- leaf.prefixLength
    copyShort(leaf.prefix, to: buffer, leaf.prefixLength)
  }

  /// How many entries of this leaf, from the current one on, are known to be smaller than `key`.
  package func entriesInLeaf(below key: UnsafeRawBufferPointer) -> Int {
    key.count <= tree.source.keyMax ? max(0, placeInLeaf(of: key) &- position.index) : 0
  }

  /// How many entries of this leaf are smaller than `key`, which is not a long key.
  @inline(__always) func placeInLeaf(of key: UnsafeRawBufferPointer) -> Int {
    leaf.place(of: key, near: position.index, pageSize: tree.source.pageSize)
  }
}
