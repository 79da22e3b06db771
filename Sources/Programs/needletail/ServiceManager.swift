// systemd's notification protocol, sd_notify(3). etcd's units have Type=notify.
import Glibc
import Logging
import NeedletailSystem

struct ServiceManager {
  /// A path, or `@` and an abstract name.
  private let address: String
  private let logger: Logger

  /// Nil if no service manager listens.
  init?(_ logger: Logger) {
    guard let value = getenv("NOTIFY_SOCKET"), value.pointee != 0 else { return nil }
    (address, self.logger) = (String(cString: value), logger)
  }

  func notify(_ state: String) {
    let code = send(state)
    guard code != 0 else { return logger.info("notified the service manager", metadata: ["state": "\(state)"]) }
    logger.error(
      "failed to notify the service manager",
      metadata: ["NOTIFY_SOCKET": "\(address)", "error": "\(systemMessage(code))"])
  }

  /// Keeps a start from timing out within that time. `notify` reports a socket that does not work.
  func extendTimeout(seconds: Int) { _ = send("EXTEND_TIMEOUT_USEC=\(seconds * 1_000_000)") }

  /// Returns errno, or 0.
  private func send(_ state: String) -> Int32 {
    var target = sockaddr_un()
    var name = Array(address.utf8)
    guard name.count < MemoryLayout.size(ofValue: target.sun_path) else { return ENAMETOOLONG }
    if name[0] == UInt8(ascii: "@") { name[0] = 0 }
    target.sun_family = sa_family_t(AF_UNIX)
    withUnsafeMutableBytes(of: &target.sun_path) { $0.copyBytes(from: name) }
    let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard descriptor >= 0 else { return errno }
    defer { close(descriptor) }
    // The length is part of an abstract name.
    let length = socklen_t(MemoryLayout<sa_family_t>.size + name.count)
    return withUnsafeBytes(of: target) { bytes in
      let target = bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self)
      return sendto(descriptor, state, state.utf8.count, Int32(MSG_DONTWAIT | MSG_NOSIGNAL), target, length) < 0
        ? errno : 0
    }
  }
}
