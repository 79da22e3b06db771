// Nodes and events of the v2 API as JSON, in etcd's order of fields.
import NeedletailSystem
import NeedletailMessages

/// Writes the fields of a JSON object, with commas between them.
struct V2Fields {
  private var isFirst = true

  init(_ out: inout OutBuffer) { out.append("{") }

  mutating func begin(_ name: String, _ out: inout OutBuffer) {
    out.append(isFirst ? "\"\(name)\":" : ",\"\(name)\":")
    isFirst = false
  }

  mutating func add(_ name: String, _ number: UInt64, _ out: inout OutBuffer) {
    guard number != 0 else { return }
    begin(name, &out)
    out.append(String(number))
  }

  mutating func add(_ name: String, _ text: [UInt8], _ out: inout OutBuffer) {
    begin(name, &out)
    JSONText.append(String(decoding: text, as: UTF8.self), to: &out)
  }

  func end(_ out: inout OutBuffer) { out.append("}") }
}

extension V2Node {
  /// Appends the fields that precede a directory's children. The remaining TTL is computed from `now_ns`.
  func appendHead(
    _ path: V2Path, showsValue: Bool = true, now_ns: Int64, _ fields: inout V2Fields, _ out: inout OutBuffer
  ) {
    if !path.isRoot { fields.add("key", path.bytes, &out) }
    if isDirectory {
      fields.begin("dir", &out)
      out.append("true")
    } else if showsValue {
      fields.add("value", value, &out)
    }
    guard expiration_ns != 0 else { return }
    fields.begin("expiration", &out)
    out.append("\"\(V2Time.text(expiration_ns))\"")
    let left_ns = expiration_ns &- now_ns
    let seconds = left_ns / V2Time.second_ns + (left_ns % V2Time.second_ns > 0 ? 1 : 0)
    guard seconds != 0 else { return }
    fields.begin("ttl", &out)
    out.append(String(seconds))
  }

  /// Appends the fields that follow a directory's children.
  func appendTail(_ fields: inout V2Fields, _ out: inout OutBuffer) {
    fields.add("modifiedIndex", modified, &out)
    fields.add("createdIndex", created, &out)
    fields.end(&out)
  }

  /// Appends the node without its children.
  func append(_ path: V2Path, showsValue: Bool = true, now_ns: Int64, to out: inout OutBuffer) {
    var fields = V2Fields(&out)
    appendHead(path, showsValue: showsValue, now_ns: now_ns, &fields, &out)
    appendTail(&fields, &out)
  }
}

package enum V2Time {
  static let second_ns: Int64 = 1_000_000_000
  /// The year 2000. As in etcd, an earlier expiry time means that the key never expires.
  static let earliest_ns: Int64 = 946_684_800 * second_ns

  /// RFC 3339 in UTC, without zeros at the end of the fraction.
  package static func text(_ time_ns: Int64) -> String {
    let fraction = time_ns % second_ns < 0 ? time_ns % second_ns + second_ns : time_ns % second_ns
    let seconds = (time_ns - fraction) / second_ns
    let inDay = (seconds % 86_400 + 86_400) % 86_400
    let date = date(day: (seconds - inDay) / 86_400)
    var text = "\(padded(date.year, 4))-\(padded(date.month, 2))-\(padded(date.day, 2))"
    text += "T\(padded(inDay / 3_600, 2)):\(padded(inDay / 60 % 60, 2)):\(padded(inDay % 60, 2))"
    if fraction > 0 {
      var digits = padded(fraction, 9)
      while digits.last == "0" { digits.removeLast() }
      text += "." + digits
    }
    return text + "Z"
  }

  private static func padded(_ number: Int64, _ width: Int) -> String {
    let digits = String(number)
    return String(repeating: "0", count: max(0, width - digits.count)) + digits
  }

  /// Converts days since 1970 to a date. Years are counted from March, so that a leap day is the last day of its year.
  private static func date(day: Int64) -> (year: Int64, month: Int64, day: Int64) {
    let days = day + 719_468
    let era = (days >= 0 ? days : days - 146_096) / 146_097
    let dayOfEra = days - era * 146_097
    let yearOfEra = (dayOfEra - dayOfEra / 1_460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
    let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
    let month = (5 * dayOfYear + 2) / 153
    return (
      yearOfEra + era * 400 + (month >= 10 ? 1 : 0), month < 10 ? month + 3 : month - 9,
      dayOfYear - (153 * month + 2) / 5 + 1
    )
  }
}
