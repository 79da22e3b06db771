// Errors of the v2 API: etcd's codes, texts and HTTP statuses.
import NeedletailSystem
import NeedletailMessages

package struct V2Failure: Error, Equatable, Sendable {
  package enum Code: Int, Sendable {
    case keyNotFound = 100
    case compareFailed = 101
    case notAFile = 102
    case notADirectory = 104
    case keyExists = 105
    case rootIsReadOnly = 107
    case directoryNotEmpty = 108
    case prevValueRequired = 201
    case badTTL = 202
    case badIndex = 203
    case invalidField = 209
    case invalidForm = 210
    case valueOnRefresh = 211
    case ttlRequired = 212
    case raft = 300
    case historyCleared = 401
  }

  package let code: Code
  package let cause: String
  /// The store's index, or 0 if the request did not reach the store.
  package let index: UInt64

  package init(_ code: Code, _ cause: String, index: UInt64 = 0) {
    self.code = code
    self.cause = cause
    self.index = index
  }

  private var message: String {
    switch code {
    case .keyNotFound: "Key not found"
    case .compareFailed: "Compare failed"
    case .notAFile: "Not a file"
    case .notADirectory: "Not a directory"
    case .keyExists: "Key already exists"
    case .rootIsReadOnly: "Root is read only"
    case .directoryNotEmpty: "Directory not empty"
    case .prevValueRequired: "PrevValue is Required in POST form"
    case .badTTL: "The given TTL in POST form is not a number"
    case .badIndex: "The given index in POST form is not a number"
    case .invalidField: "Invalid field"
    case .invalidForm: "Invalid POST form"
    case .valueOnRefresh: "Value provided on refresh"
    case .ttlRequired: "A TTL must be provided on refresh"
    case .raft: "Raft Internal Error"
    case .historyCleared: "The event in requested index is outdated and cleared"
    }
  }

  private var status: UInt16 {
    switch code {
    case .keyNotFound: 404
    case .notAFile, .directoryNotEmpty: 403
    case .compareFailed, .keyExists: 412
    case .raft: 500
    default: 400
    }
  }

  /// Appends the complete response.
  package func append(to out: inout OutBuffer) {
    V2ResponseHeader(status: status, index: index).append(to: &out)
    out.append("{\"errorCode\":\(code.rawValue),\"message\":")
    out.appendJSONString(message)
    if !cause.isEmpty {
      out.append(",\"cause\":")
      out.appendJSONString(cause)
    }
    out.append(",\"index\":\(index)}\n")
  }
}

/// The internal header that precedes the body of each v2 response on its way to the client's connection.
package struct V2ResponseHeader: Equatable, Sendable {
  package static let size = 11

  /// The HTTP status.
  package var status: UInt16
  /// False only for a watch response that is followed by others.
  package var isLast = true
  package var index: UInt64

  package init(status: UInt16, isLast: Bool = true, index: UInt64) {
    self.status = status
    self.isLast = isLast
    self.index = index
  }

  /// Returns nil if `bytes` is too short.
  package init?(_ bytes: UnsafeRawBufferPointer) {
    guard bytes.count >= V2ResponseHeader.size else { return nil }
    status = bytes.loadUnaligned(as: UInt16.self)
    isLast = bytes[2] != 0
    index = bytes.loadUnaligned(fromByteOffset: 3, as: UInt64.self)
  }

  package func append(to out: inout OutBuffer) {
    withUnsafeBytes(of: status) { out.append($0) }
    out.append(byte: isLast ? 1 : 0)
    withUnsafeBytes(of: index) { out.append($0) }
  }
}
