// Looks up the addresses of a host and the names of an address. Any lookup may block for seconds.
import CNames
import Glibc
import NeedletailSystem

package enum HostLookup {
  /// The addresses of a name or a numeric address, in canonical text form. Empty if the lookup fails.
  package static func addresses(of host: String) -> [String] { lookUp(host, hints: 0, form: NI_NUMERICHOST) }

  /// Every name of a numeric address, without trailing dots.
  package static func names(of address: String) -> [String] {
    let first = lookUp(address, hints: AI_NUMERICHOST, form: NI_NAMEREQD)
    guard !first.isEmpty else { return [] }
    // The C library returns only the first name. The others are in the hosts file or, if that has none, in PTR records.
    var others = names(of: address, inHostsFile: (try? File<SystemError>("/etc/hosts").read(16 << 20)) ?? [])
    if others.isEmpty, let query = reverseName(address) {
      others = ServiceRecords.ask(query, type: ns_t_ptr).flatMap(pointers) ?? []
    }
    return (first + others).map { $0.hasSuffix(".") ? String($0.dropLast()) : $0 }
  }

  /// The numeric address of a TCP connection's other end. Empty if the connection is closed.
  package static func peerAddress(_ descriptor: Int32) -> String { SocketAddress(peerOf: descriptor)?.host ?? "" }

  // MARK: - Parsing

  static func names(of address: String, inHostsFile file: [UInt8]) -> [String] {
    guard let wanted = bytes(of: address) else { return [] }
    return file.split(separator: UInt8(ascii: "\n")).flatMap { line -> [String] in
      let fields = line.prefix { $0 != UInt8(ascii: "#") }.split(whereSeparator: " \t\r".utf8.contains)
        .map { String(decoding: $0, as: UTF8.self) }
      return fields.first.flatMap(bytes) == wanted ? Array(fields.dropFirst()) : []
    }
  }

  /// The absolute name of an address's PTR records.
  static func reverseName(_ address: String) -> String? {
    guard let bytes = bytes(of: address)?.reversed() else { return nil }
    if bytes.count == 4 { return bytes.map { "\($0)." }.joined() + "in-addr.arpa." }
    return bytes.map { "\(String($0 & 15, radix: 16)).\(String($0 >> 4, radix: 16))." }.joined() + "ip6.arpa."
  }

  /// The names in a response's PTR records. Nil if the response is malformed.
  static func pointers(in message: [UInt8]) -> [String]? { ServiceRecords.records(ns_t_ptr, in: message)?.map(\.name) }

  private static func bytes(of address: String) -> [UInt8]? {
    let bare = String(address.prefix { $0 != "%" })
    var bytes = [UInt8](repeating: 0, count: 16)
    if inet_pton(AF_INET, bare, &bytes) == 1 { return Array(bytes[..<4]) }
    return inet_pton(AF_INET6, bare, &bytes) == 1 ? bytes : nil
  }

  private static func lookUp(_ host: String, hints: Int32, form: Int32) -> [String] {
    host.isEmpty ? [] : (try? SocketAddress.resolve(host, flags: hints))?.compactMap { $0.name(form) } ?? []
  }
}
