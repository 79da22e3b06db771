// The period in which a JWT is valid. Its dates are JSON numbers, which may have a fraction or an exponent (RFC 7519, section 2).
// The protobuf mapping that reads the other claims accepts only integers.
import NeedletailMessages

struct JWTDates {
  /// Seconds since 1970, rounded down as in etcd.
  private var notBefore = -Double.infinity
  private var expiry = Double.infinity

  /// `claims` must be a well-formed JSON object. Nil if a date is not a finite number.
  init?(_ claims: [UInt8]) {
    for (name, value) in JWTDates.members(of: claims) where name == "exp" || name == "nbf" {
      guard let seconds = Double(String(decoding: value, as: UTF8.self)), seconds.isFinite else { return nil }
      if name == "exp" { expiry = seconds.rounded(.down) } else { notBefore = seconds.rounded(.down) }
    }
  }

  /// Nil outside the period. The result is capped, so that it converts to nanoseconds.
  func secondsLeft(at now: Int) -> UInt64? {
    guard notBefore <= Double(now), Double(now) < expiry else { return nil }
    return UInt64(min(expiry - Double(now), Double(1 << 30)))
  }

  /// The object's own members, with the text of each value.
  private static func members(of json: [UInt8]) -> [(name: String, value: [UInt8])] {
    var members: [(name: String, value: [UInt8])] = []
    var (name, token, depth, isInString, isEscaped) = ("", [UInt8](), 0, false, false)
    for byte in json {
      if isInString {
        isInString = isEscaped || byte != UInt8(ascii: "\"")
        isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
        token.append(byte)
        continue
      }
      switch Unicode.Scalar(byte) {
      case " ", "\t", "\r", "\n": continue
      case "\"": isInString = true
      case "{", "[":
        depth += 1
        if depth == 1 { continue }
      case ":" where depth == 1:
        name = token.dropFirst().dropLast().withUnsafeBytes { JSONText.unescaped($0) }
        token = []
        continue
      case "," where depth == 1, "}" where depth == 1:
        members.append((name, token))
        token = []
        continue
      case "}", "]": depth -= 1
      default: break
      }
      token.append(byte)
    }
    return members
  }
}
