// The description of a table, and the conversion of its rows.

/// The name and the types of a table. Declare it once, and pass it to the calls of any transaction.
///
/// ```swift
/// let orders = Table<Pair<String, Int64>, Order>("orders", values: .json)
/// ```
///
/// A table is the engine's tree of the same name. The first `put` creates it, and until then it reads as empty. The file
/// records the parts of its keys, and calls with another key type throw `TableError`. It does not record the value type.
public struct Table<Key: TableKey, Value: Sendable>: Sendable {
  /// A key and its value, copied from the database.
  public typealias Row = (key: Key, value: Value)

  /// The name of the table's tree, with 1 to 32,768 bytes.
  public let name: String
  @usableFromInline let codec: Codec<Value>
  @usableFromInline let createsCompressed: Bool

  /// Describes a table. `values` converts its values to bytes and back.
  ///
  /// With `compressed`, the first `put` creates a tree that compresses those bytes. That suits text and JSON that would not
  /// fit in memory, and makes puts slower. An existing tree stays as it is, and is read either way.
  @inlinable public init(_ name: String, values: Codec<Value>, compressed: Bool = false) {
    (self.name, codec, createsCompressed) = (name, values, compressed)
  }

  @inlinable func key(_ key: UnsafeRawBufferPointer) throws(TableError) -> Key {
    do { return try KeyDecoder.decode(key) } catch { throw TableError(.keyDecoding, name, [UInt8](key), error) }
  }

  @inlinable func row(key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) throws(TableError) -> Row {
    let decoded = try self.key(key)
    do { return (decoded, try codec.decode(value.bytes)) } catch {
      throw TableError(.valueDecoding, name, [UInt8](key), error)
    }
  }
}
