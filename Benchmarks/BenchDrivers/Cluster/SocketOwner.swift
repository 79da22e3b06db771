// Finds the process at the other end of a loopback connection. The relay needs it to know which member has dialed:
// all members dial a peer at the same advertised address, and their protocols differ.
import CNeedletail
import Foundation

enum SocketOwner {
  private static let loopback = UInt32(0x7F00_0001).bigEndian

  /// The inode of the socket that has dialed from one port of 127.0.0.1 to another, where the caller has accepted it. Nil
  /// if its process has closed it.
  static func inode(from source: UInt16, to destination: UInt16) -> String? {
    if let inode = diagnosedInode(from: source, to: destination) { return inode == 0 ? nil : String(inode) }
    // If the kernel does not even find the caller's own end, it has no socket diagnostics.
    return diagnosedInode(from: destination, to: source) == nil ? listedInode(from: source, to: destination) : nil
  }

  /// Asks for this one socket, as sock_diag(7) describes. A closed socket may linger with the inode 0.
  static func diagnosedInode(from source: UInt16, to destination: UInt16) -> UInt32? {
    let (sockDiagProtocol, byFamily): (Int32, UInt16) = (4, 20)
    let kernel = socket(AF_NETLINK, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), sockDiagProtocol)
    guard kernel >= 0 else { return nil }
    defer { close(kernel) }
    var request: [UInt8] = []
    func add<Field: FixedWidthInteger>(_ fields: Field...) {
      for field in fields { withUnsafeBytes(of: field) { request += $0 } }
    }
    // nlmsghdr: the length, the type, NLM_F_REQUEST, a sequence number, the sender.
    add(72 as UInt32)
    add(byFamily, 1)
    add(0 as UInt32, 0)
    // inet_diag_req_v2: no extensions, any state, the two ports and addresses, any interface, no cookie.
    add(UInt8(AF_INET), UInt8(IPPROTO_TCP), 0, 0)
    add(UInt32.max)
    add(source.bigEndian, destination.bigEndian)
    add(loopback, 0, 0, 0, loopback, 0, 0, 0, 0, .max, .max)
    var response = [UInt8](repeating: 0, count: 1024)
    guard send(kernel, request, request.count, 0) == request.count,
      recv(kernel, &response, response.count, Int32(MSG_DONTWAIT)) >= 88
    else { return nil }
    // An nlmsghdr, and an inet_diag_msg that ends with the inode.
    return response.withUnsafeBytes {
      $0.loadUnaligned(fromByteOffset: 4, as: UInt16.self) == byFamily
        ? $0.loadUnaligned(fromByteOffset: 84, as: UInt32.self) : nil
    }
  }

  /// Reads the table of all sockets. With many of them that is slow, and the kernel may skip one while others change.
  static func listedInode(from source: UInt16, to destination: UInt16) -> String? {
    // The table prints an address as the number that its four bytes make in the machine's byte order.
    let ends = String(format: " %08X:%04X %08X:%04X ", loopback, Int(source), loopback, Int(destination))
    return text(of: "/proc/net/tcp").withUnsafeBytes { table in
      guard let start = table.baseAddress, let found = nt_memmem(start, table.count, ends, ends.utf8.count) else {
        return nil
      }
      // The two addresses, the state, the queues, a timer, retransmissions, the user, probes, the inode.
      let fields = table[(found - start)...].prefix(200).split(separator: UInt8(ascii: " "))
      let inode = fields.dropFirst(8).first.map { String(decoding: $0, as: UTF8.self) }
      return inode == "0" ? nil : inode
    }
  }

  /// The index of the process that has this socket. A wrapper such as `strace` has the server as a descendant.
  static func index(ofOwner inode: String, among processes: [Int32]) -> Int? {
    if let index = processes.firstIndex(where: { owns($0, inode) }) { return index }
    let children = Dictionary(grouping: entries("/proc").compactMap { Int32($0) }, by: parent)
    func search(below process: Int32) -> Bool {
      children[process, default: []].contains { owns($0, inode) || search(below: $0) }
    }
    return processes.firstIndex { $0 > 0 && search(below: $0) }
  }

  private static func owns(_ process: Int32, _ inode: String) -> Bool {
    let folder = "/proc/\(process)/fd/"
    return entries(folder).contains {
      (try? FileManager.default.destinationOfSymbolicLink(atPath: folder + $0)) == "socket:[\(inode)]"
    }
  }

  private static func parent(of process: Int32) -> Int32 {
    // PID (NAME) STATE PARENT …, where the name may contain anything.
    let rest = text(of: "/proc/\(process)/stat").split(separator: UInt8(ascii: ")")).last ?? []
    let field = rest.split(separator: UInt8(ascii: " ")).dropFirst().first ?? []
    return Int32(String(decoding: field, as: UTF8.self)) ?? 0
  }

  private static func entries(_ folder: String) -> [String] {
    (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []
  }

  /// Not `String(contentsOfFile:)`, which reads only the first 4 KiB of a file that reports no size.
  private static func text(of path: String) -> [UInt8] {
    Array((try? FileHandle(forReadingAtPath: path)?.readToEnd()) ?? Data())
  }
}
