// What an update remembers so that `NeedletailTables` tests a table's key type once, and not during a migration.

/// For each tree, the key type that has passed the test in this update, or that the update has deleted from the tree.
struct KeyTypeMarks {
  /// No type has this address.
  private static var deleted: UInt { 1 }

  /// By `TreeID`. A dictionary would add a twentieth to each edit.
  private var marks = InlineArray<64, UInt>(repeating: 0)
  private var packedMarks: [UInt32: UInt] = [:]
  private var isEmpty = true

  /// It is mutating because Swift would otherwise copy all marks for the call.
  @inline(__always) mutating func isDue(_ type: ObjectIdentifier, in place: TreePlace) -> Bool {
    let mark = place.packedID == 0 ? marks[Int(place.id.raw)] : packedMarks[place.packedID]
    return mark != UInt(bitPattern: type) && mark != Self.deleted
  }

  mutating func notePassed(_ type: ObjectIdentifier, in place: TreePlace) { set(UInt(bitPattern: type), place) }

  @inline(__always) mutating func noteDeletion(in place: TreePlace) { set(Self.deleted, place) }

  @inline(__always) private mutating func set(_ mark: UInt, _ place: TreePlace) {
    if place.packedID == 0 { marks[Int(place.id.raw)] = mark } else { packedMarks[place.packedID] = mark }
    isEmpty = false
  }

  @inline(__always) mutating func reset() { if !isEmpty { self = KeyTypeMarks() } }
}
