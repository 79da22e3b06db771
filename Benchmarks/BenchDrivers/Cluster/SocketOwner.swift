// Finds the process at the other end of a loopback connection. The relay needs it to know which member has dialed:
// all members dial a peer at the same advertised address, and their protocols differ.
import CNeedletail
import Foundation

enum SocketOwner {
  /// The inode of the socket that connects these two ports of 127.0.0.1. Nil if its process has closed it. The kernel
  /// may also skip a socket while the table changes.
  static func inode(from source: UInt16, to destination: UInt16) -> String? {
    // The table prints an address as the number that its four bytes make in the machine's byte order.
    let host = UInt32(0x7F00_0001).bigEndian
    let ends = String(format: " %08X:%04X %08X:%04X ", host, Int(source), host, Int(destination))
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
