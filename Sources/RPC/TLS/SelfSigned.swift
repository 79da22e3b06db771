// Self-signed certificates for --auto-tls. They encrypt connections, but do not authenticate the server.
import CTLS
import Glibc
import NeedletailSystem

package enum SelfSigned {
  /// Creates `cert.pem` and `key.pem` in the directory, for the given host names or addresses. Existing files are
  /// reused unless they are invalid or the certificate expires within a day.
  package static func files(
    in folder: String, hosts: [String], years: Int, allowsClientAuth: Bool, flag: String
  ) throws(TLSFileError) -> (certificate: TLSFile, key: TLSFile) {
    let certificate = TLSFile(flag: flag, path: folder + "/cert.pem")
    let key = TLSFile(flag: flag, path: folder + "/key.pem")
    var options = TLSOptions(.server)
    options.certificate = certificate
    options.key = key
    if let policy = try? TLSPolicy(options), policy.certificateExpiry ?? 0 > time(nil) + 86_400 {
      return (certificate, key)
    }
    guard let texts = make(hosts: hosts, seconds: years * 365 * 86_400, allowsClientAuth: allowsClientAuth) else {
      throw certificate.error("failed to generate a self-signed certificate")
    }
    do throws(SystemError) {
      try File<SystemError>.makeDirectory(folder)
      // Write the key first: a certificate without its key would be useless at the next start.
      try File<SystemError>.replace(key.path, with: texts.key)
      try File<SystemError>.replace(certificate.path, with: texts.certificate)
    } catch { throw certificate.error(error.description) }
    return (certificate, key)
  }

  private static func make(
    hosts: [String], seconds: Int, allowsClientAuth: Bool
  ) -> (certificate: [UInt8], key: [UInt8])? {
    guard let certificate = BIO_new(BIO_s_mem()), let key = BIO_new(BIO_s_secmem()) else { return nil }
    defer {
      BIO_free(certificate)
      BIO_free(key)
    }
    let names = hosts.map { strdup($0) }
    defer { for name in names { free(name) } }
    let isMade = names.map { $0.map { UnsafePointer($0) } }.withUnsafeBufferPointer {
      nt_tls_make_certificate($0.baseAddress, Int32($0.count), seconds, allowsClientAuth ? 1 : 0, certificate, key)
    }
    return isMade == 1 ? (text(certificate), text(key)) : nil
  }

  private static func text(_ memory: OpaquePointer) -> [UInt8] {
    var start: UnsafeMutablePointer<CChar>?
    let count = nt_tls_text(memory, &start)
    return Array(UnsafeRawBufferPointer(start: start, count: max(0, count)))
  }
}
