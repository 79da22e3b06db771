// The etcd release that a gRPC client names in its `client-api-version` metadata.
import NeedletailMessages

/// One of a few values, so that it fits in a stream's flags and a client cannot create metric labels. The members that
/// a get uses are inlinable.
@frozen @usableFromInline
package struct ClientAPIVersion: Equatable, Sendable {
  /// 0 is `unknown`, the last is `later`, and the others are 3.0, 3.1 and so on.
  @usableFromInline package let index: Int

  @inlinable package init(index: Int) { self.index = index }

  @inlinable package static var count: Int { 16 }
  /// The client names no release, or none of etcd 3 or later.
  @inlinable package static var unknown: Self { Self(index: 0) }
  private static var later: Self { Self(index: count - 1) }
  package static var all: [Self] { (0..<count).map { Self(index: $0) } }

  /// Parses "3.5". Anything after the minor version is ignored.
  static func parse(_ text: UnsafeRawBufferPointer) -> Self {
    var at = 0
    func number() -> Int? {
      let start = at
      var value = 0
      while at < text.count, at - start < 6, text[at] &- UInt8(ascii: "0") < 10 {
        value = value * 10 + Int(text[at] - UInt8(ascii: "0"))
        at += 1
      }
      return at > start ? value : nil
    }
    guard let major = number(), major >= 3, at < text.count, text[at] == UInt8(ascii: ".") else { return .unknown }
    at += 1
    guard let minor = number() else { return .unknown }
    return major == 3 && minor + 1 < Self.later.index ? Self(index: minor + 1) : .later
  }

  /// The value of the metric label `client_api_version`.
  package var label: String { self == .unknown ? "unknown" : self == .later ? "later" : "3.\(index - 1)" }

  /// The error with the status code of the client's release. The Go clients of etcd 3.4 and 3.5 try another endpoint only
  /// if a learner responds with Unavailable, and later ones only with FailedPrecondition. Only old clients name no release.
  package func translate(_ error: StatusError) -> StatusError {
    guard error == .notForLearners else { return error }
    return index - 1 <= 5 ? StatusError(.unavailable, error.message) : error
  }
}
