// A failed call of the C library.

import Glibc

/// The C library's message for an errno value.
package func systemMessage(_ code: Int32) -> String { String(cString: strerror(code)) }

/// A module's own error type, which `File` then throws directly.
package protocol SystemFailure: Error {
  init(_ error: SystemError)
}

package struct SystemError: SystemFailure, Equatable, CustomStringConvertible {
  /// A verb such as "open", and the path or host that it was applied to.
  package let operation: String
  package let path: String
  package let code: Int32
  package let reason: String

  /// `reason` replaces the message for `code`.
  package init(_ operation: String = "", _ path: String = "", code: Int32 = errno, reason: String? = nil) {
    (self.operation, self.path, self.code, self.reason) = (operation, path, code, reason ?? systemMessage(code))
  }

  package init(_ error: SystemError) { self = error }

  package var description: String { operation.isEmpty ? reason : "\(operation) \(path): \(reason)" }
}
