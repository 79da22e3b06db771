// The wire format of DNS responses (RFC 1035, section 4).

enum RecordType: UInt16 {
  case pointer = 12
  case service = 33
}

/// Reads a DNS message. Every access is bounds-checked.
struct NameReader {
  private let message: [UInt8]
  private var at = 0

  private init(_ message: [UInt8]) { self.message = message }

  /// The response's records of one type, each decoded by `read`. Nil if the response is malformed.
  static func records<Record>(
    _ wanted: RecordType, in message: [UInt8], _ read: (inout NameReader) -> Record?
  ) -> [Record]? {
    if message.isEmpty { return [] }
    var reader = NameReader(message)
    guard reader.skip(4), let questions = reader.number(), let answers = reader.number(), reader.skip(4) else {
      return nil
    }
    for _ in 0..<questions { guard reader.name() != nil, reader.skip(4) else { return nil } }
    var records: [Record] = []
    for _ in 0..<answers {
      guard reader.name() != nil, let type = reader.number(), reader.skip(6), let size = reader.number() else {
        return nil
      }
      let end = reader.at + Int(size)
      guard end <= message.count else { return nil }
      if type == wanted.rawValue {
        guard let record = read(&reader), reader.at <= end else { return nil }
        records.append(record)
      }
      reader.at = end
    }
    return records
  }

  mutating func skip(_ count: Int) -> Bool {
    at += count
    return at <= message.count
  }

  mutating func number() -> UInt16? {
    guard at + 2 <= message.count else { return nil }
    defer { at += 2 }
    return UInt16(message[at]) << 8 | UInt16(message[at + 1])
  }

  /// The name's labels, joined by dots. A compression pointer must point backwards.
  mutating func name() -> String? {
    var bytes: [UInt8] = []
    var place = at
    var end: Int?
    while place < message.count {
      let length = Int(message[place])
      if length == 0 {
        at = end ?? place + 1
        return String(validating: bytes, as: UTF8.self)
      }
      if length >= 0xc0 {
        guard place + 2 <= message.count else { return nil }
        let target = (length & 0x3f) << 8 | Int(message[place + 1])
        guard target < place else { return nil }
        end = end ?? place + 2
        place = target
        continue
      }
      guard length < 64, place + 1 + length <= message.count, bytes.count + length < 255 else { return nil }
      if !bytes.isEmpty { bytes.append(UInt8(ascii: ".")) }
      bytes += message[(place + 1)...(place + length)]
      place += 1 + length
    }
    return nil
  }
}
