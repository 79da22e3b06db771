// Certificates that a server makes for itself, for --auto-tls: connections are enciphered, and nobody is told who serves.
import CTLS
import Glibc

package enum SelfSigned {
  /// Makes `cert.pem` and `key.pem` in the folder, for hosts that are names or addresses. Those that are there are used, unless
  /// they end within a day.
  package static func files(
    in folder: String, hosts: [String], years: Int, isClientToo: Bool, flag: String
  ) throws(TLSFileError) -> (certificate: TLSFile, key: TLSFile) {
    let certificate = TLSFile(flag: flag, path: folder + "/cert.pem")
    let key = TLSFile(flag: flag, path: folder + "/key.pem")
    var options = TLSOptions(.server)
    options.certificate = certificate
    options.key = key
    if let policy = try? TLSPolicy(options), policy.certificateEnd ?? 0 > time(nil) + 86_400 {
      return (certificate, key)
    }
    guard let texts = make(hosts: hosts, seconds: years * 365 * 86_400, isClientToo: isClientToo) else {
      throw certificate.error("failed to generate a self-signed certificate")
    }
    try makeFolder(folder, certificate)
    // The key first: a certificate without its key would be of no use to the next start.
    try write(texts.key, key)
    try write(texts.certificate, certificate)
    return (certificate, key)
  }

  private static func make(
    hosts: [String], seconds: Int, isClientToo: Bool
  ) -> (certificate: [UInt8], key: [UInt8])? {
    guard let certificate = BIO_new(BIO_s_mem()), let key = BIO_new(BIO_s_secmem()) else { return nil }
    defer {
      BIO_free(certificate)
      BIO_free(key)
    }
    let names = hosts.map { strdup($0) }
    defer { for name in names { free(name) } }
    let isMade = names.map { $0.map { UnsafePointer($0) } }.withUnsafeBufferPointer {
      nt_tls_make_certificate($0.baseAddress, Int32($0.count), seconds, isClientToo ? 1 : 0, certificate, key)
    }
    return isMade == 1 ? (text(certificate), text(key)) : nil
  }

  private static func text(_ memory: OpaquePointer) -> [UInt8] {
    var start: UnsafeMutablePointer<CChar>?
    let count = nt_tls_text(memory, &start)
    return Array(UnsafeRawBufferPointer(start: start, count: max(0, count)))
  }

  /// With those above it, for the server's user alone.
  private static func makeFolder(_ path: String, _ file: TLSFile) throws(TLSFileError) {
    var made = path.hasPrefix("/") ? "" : "."
    for part in path.split(separator: "/") {
      made += "/" + part
      if mkdir(made, 0o700) != 0, errno != EEXIST { throw file.error(String(cString: strerror(errno))) }
    }
  }

  /// Whole or not at all.
  private static func write(_ text: [UInt8], _ file: TLSFile) throws(TLSFileError) {
    let draft = file.path + ".new"
    unlink(draft)
    let descriptor = open(draft, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw file.error(String(cString: strerror(errno))) }
    let isWritten = Glibc.write(descriptor, text, text.count) == text.count && fsync(descriptor) == 0
    let code = errno
    close(descriptor)
    guard isWritten, rename(draft, file.path) == 0 else {
      throw file.error(String(cString: strerror(isWritten ? errno : code)))
    }
  }
}
