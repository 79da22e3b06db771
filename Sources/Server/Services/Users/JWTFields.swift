// What the server reads of a JWT's header or claims.
import NeedletailMessages

struct JWTFields {
  private(set) var algorithm: String?
  private(set) var username: String?
  private(set) var revision: UInt64?
  /// Seconds since 1970, rounded down as in etcd. They may have a fraction or an exponent (RFC 7519, section 2).
  private var notBefore = -Double.infinity
  private var expiry = Double.infinity

  /// Nil if the text is not JSON, or a date is not a finite number.
  init?(_ json: [UInt8]) {
    func take(_ name: JSONValue, _ value: JSONValue) throws(JSONError) {
      switch name.string {
      case "alg": algorithm = value.kind == .string ? value.string : nil
      case "username": username = value.kind == .string ? value.string : nil
      case "revision": revision = UInt64(value.string)
      case "exp", "nbf":
        guard value.kind == .number, let seconds = Double(value.string)?.rounded(.down), seconds.isFinite else {
          throw JSONError("invalid date")
        }
        if name.string == "exp" { expiry = seconds } else { notBefore = seconds }
      default: break
      }
    }
    let isValid = json.withBytes { bytes in
      var reader = JSONReader(bytes)
      return (try? reader.readAll(take)) != nil
    }
    guard isValid else { return nil }
  }

  /// Nil outside the token's period. The result is capped, so that it converts to nanoseconds.
  func secondsLeft(at now: Int) -> UInt64? {
    guard notBefore <= Double(now), Double(now) < expiry else { return nil }
    return UInt64(min(expiry - Double(now), Double(1 << 30)))
  }
}
