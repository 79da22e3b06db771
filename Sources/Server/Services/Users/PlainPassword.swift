// A password between the arrival of its request and its hashing. A `String` cannot be wiped, so the password never becomes one.
import CXCrypt
import NeedletailMessages

/// Sendable: the bytes do not change between `init` and `deinit`.
final class PlainPassword: @unchecked Sendable {
  /// The field's number in the Authenticate, UserAdd and UserChangePassword requests.
  private static let field = 2

  /// Ends with a zero byte.
  private let storage: UnsafeMutableBufferPointer<UInt8>

  init(_ bytes: some Collection<UInt8>) {
    storage = .allocate(capacity: bytes.count + 1)
    storage.initialize(repeating: 0)
    _ = storage.update(fromContentsOf: bytes)
  }

  deinit {
    PlainPassword.wipe(UnsafeRawBufferPointer(storage))
    storage.deallocate()
  }

  /// Moves the password out of a request, which must be in writable memory. The field remains, filled with zero bytes.
  static func take(from request: UnsafeRawBufferPointer) throws(ProtoError) -> PlainPassword {
    var password = PlainPassword([])
    var reader = ProtoReader(request)
    while let tag = try reader.nextTag() {
      guard tag.field == field else {
        try reader.skip(tag)
        continue
      }
      let bytes = try reader.bytes(tag)
      defer { wipe(bytes) }
      let isInvalid = transcode(bytes.makeIterator(), from: UTF8.self, to: UTF32.self, stoppingOnError: true) { _ in }
      guard !isInvalid else { throw .invalidText(field: field) }
      password = PlainPassword(bytes)
    }
    return password
  }

  var count: Int { storage.count - 1 }
  var isEmpty: Bool { count == 0 }
  var hasZeroByte: Bool { withExtendedLifetime(self) { storage.dropLast().contains(0) } }

  func withCString<Result>(_ body: (UnsafePointer<CChar>?) -> Result) -> Result {
    withExtendedLifetime(self) { storage.withMemoryRebound(to: CChar.self) { body($0.baseAddress) } }
  }

  private static func wipe(_ bytes: UnsafeRawBufferPointer) {
    if let start = bytes.baseAddress { nt_wipe(UnsafeMutableRawPointer(mutating: start), bytes.count) }
  }
}
