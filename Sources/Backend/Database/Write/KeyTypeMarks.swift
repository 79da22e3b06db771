// What an update remembers so that `NeedletailTables` tests a table's key type once, and not during a migration.

/// For each tree, the key type that has passed the test in this update, or that the update has deleted from the tree.
struct KeyTypeMarks {
  /// No type has this address.
  private static var deleted: UInt { 1 }

  /// By `TreeID`. A dictionary would add a twentieth to each edit.
  private var marks = InlineArray<64, UInt>(repeating: 0)
  private var packedMarks: [UInt32: UInt] = [:]
  private var isEmpty = true

  private subscript(place: TreePlace) -> UInt {
    @inline(__always) get { place.packedID == 0 ? marks[Int(place.id.raw)] : packedMarks[place.packedID] ?? 0 }
    @inline(__always) set {
      if place.packedID == 0 { marks[Int(place.id.raw)] = newValue } else { packedMarks[place.packedID] = newValue }
      isEmpty = false
    }
  }

  @inline(__always) func isDue(_ type: ObjectIdentifier, in place: TreePlace) -> Bool {
    let mark = self[place]
    return mark != UInt(bitPattern: type) && mark != Self.deleted
  }

  mutating func notePassed(_ type: ObjectIdentifier, in place: TreePlace) { self[place] = UInt(bitPattern: type) }

  @inline(__always) mutating func noteDeletion(in place: TreePlace) { self[place] = Self.deleted }

  @inline(__always) mutating func reset() { if !isEmpty { self = KeyTypeMarks() } }
}
