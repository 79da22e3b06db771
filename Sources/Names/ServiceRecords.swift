// Records that name a service's servers (SRV), and the message that they come in.
import CNames

package struct ServiceRecord: Equatable, Sendable {
  package let priority: UInt16
  package let port: UInt16
  package let host: String
}

package enum ServiceRecords {
  /// `port`: of a name server on this machine, in tests.
  package static func ask(_ name: String, port: UInt16 = 0) -> [UInt8]? { ask(name, type: .service, port: port) }

  static func ask(_ name: String, type: RecordType, port: UInt16 = 0) -> [UInt8]? {
    var answer = [UInt8](repeating: 0, count: 1 << 16)
    let count = Int(nt_ask_for_records(name, type.rawValue, port, &answer, Int32(answer.count)))
    return count < 0 ? nil : Array(answer[..<count])
  }

  /// What the message says, by priority. None of an empty one; nil where it is broken.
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
