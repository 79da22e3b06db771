// DNS SRV records: queries, and the parsing of their responses.
import CNames
import NeedletailSystem

package struct ServiceRecord: Equatable, Sendable {
  package let priority: UInt16
  package let port: UInt16
  package let host: String
}

package enum ServiceRecords {
  /// Queries the SRV records of `name`. In tests, `port` selects a name server on this machine.
  package static func ask(_ name: String, port: UInt16 = 0) -> [UInt8]? { ask(name, type: ns_t_srv, port: port) }

  static func ask(_ name: String, type: ns_type, port: UInt16 = 0) -> [UInt8]? {
    var response = [UInt8](repeating: 0, count: 1 << 16)
    let count = Int(nt_ask_for_records(name, UInt16(type.rawValue), port, &response, Int32(response.count)))
    return count < 0 ? nil : Array(response[..<count])
  }

  /// The response's records, sorted by priority. Empty for an empty message, and nil for a malformed one.
  package static func servers(in message: [UInt8]) -> [ServiceRecord]? {
    let records = records(ns_t_srv, in: message, numbers: 3)?.filter { !$0.name.isEmpty }
    return records?.map { ServiceRecord(priority: $0.numbers[0], port: $0.numbers[2], host: $0.name) }
      .sorted { $0.priority < $1.priority }
  }

  /// The answers of a type whose data is some 16-bit numbers and a name. Nil if the response is malformed.
  static func records(_ type: ns_type, in message: [UInt8], numbers: Int = 0) -> [(numbers: [UInt16], name: String)]? {
    message.withUnsafeBufferPointer { message in
      guard let start = message.baseAddress, !message.isEmpty else { return [] }
      var (parser, record, name) = (ns_msg(), ns_rr(), [CChar](repeating: 0, count: Int(NS_MAXDNAME)))
      guard ns_initparse(start, Int32(message.count), &parser) == 0 else { return nil }
      var found: [([UInt16], String)] = []
      for index in 0..<Int32(parser._counts.1) {
        guard ns_parserr(&parser, ns_s_an, index, &record) == 0 else { return nil }
        guard record.type == type.rawValue else { continue }
        let room = Int32(record.rdlength) - 2 * Int32(numbers)
        guard room > 0,
          1...room ~= dn_expand(start, start + message.count, record.rdata + 2 * numbers, &name, NS_MAXDNAME)
        else { return nil }
        found.append(((0..<numbers).map { UInt16(ns_get16(record.rdata + 2 * $0)) }, String(systemPath: name)))
      }
      return found
    }
  }
}
