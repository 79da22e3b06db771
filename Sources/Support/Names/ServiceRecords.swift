// DNS SRV records: queries, and the parsing of their responses.
import CNames

package struct ServiceRecord: Equatable, Sendable {
  package let priority: UInt16
  package let port: UInt16
  package let host: String
}

package enum ServiceRecords {
  /// Queries the SRV records of `name`. In tests, `port` selects a name server on this machine.
  package static func ask(_ name: String, port: UInt16 = 0) -> [UInt8]? { ask(name, type: .service, port: port) }

  static func ask(_ name: String, type: RecordType, port: UInt16 = 0) -> [UInt8]? {
    var response = [UInt8](repeating: 0, count: 1 << 16)
    let count = Int(nt_ask_for_records(name, type.rawValue, port, &response, Int32(response.count)))
    return count < 0 ? nil : Array(response[..<count])
  }

  /// The response's records, sorted by priority. Empty for an empty message, and nil for a malformed one.
  package static func servers(in message: [UInt8]) -> [ServiceRecord]? {
    let records = NameReader.records(.service, in: message) { reader -> ServiceRecord? in
      guard let priority = reader.number(), reader.skip(2), let port = reader.number(), let host = reader.name() else {
        return nil
      }
      return ServiceRecord(priority: priority, port: port, host: host)
    }
    return records?.filter { !$0.host.isEmpty }.sorted { $0.priority < $1.priority }
  }
}
