// Reads the small tables that a member keeps beside the store, such as those of members and users.
import NeedletailBackend
import NeedletailMVCC

extension TreeView {
  /// Calls `body` with each key and value, in key order. `table` names the table in a corruption error.
  func forEachRow(of table: String, _ body: ([UInt8], UnsafeRawBufferPointer) throws -> Void) throws(MVCCError) {
    do {
      var cursor = self.cursor()
      var isValid = try cursor.first()
      while isValid {
        try body([UInt8](try cursor.key), try cursor.value)
        isValid = try cursor.next()
      }
    } catch {
      throw MVCCError(error, context: table)
    }
  }
}
