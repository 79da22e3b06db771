// Errors in reading or writing a bbolt file. A malformed file throws; it never traps.
import Glibc
import NeedletailSystem

package enum BoltError: Error, Equatable, Sendable {
  case io(operation: String, code: Int32)
  /// The file is not a bbolt file.
  case notBolt
  case damaged(page: UInt64, why: String)
  /// The writer cannot store a bucket or pair.
  case rejected(String)
}

extension BoltError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .io(let operation, let code): "\(operation): \(systemMessage(code))"
    case .notBolt: "not a bbolt file"
    case .damaged(let page, let why): "page \(page) is corrupt: \(why)"
    case .rejected(let why): why
    }
  }
}

extension BoltError: SystemFailure {
  package init(_ error: SystemError) { self = .io(operation: error.operation, code: error.code) }
}
