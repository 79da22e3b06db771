// A certificate, key, CA or CRL file of an endpoint, and the errors in loading it.
import CTLS
import Glibc
import NeedletailSystem

package struct TLSFile: Equatable, Sendable {
  /// The flag that names the file, such as --cert-file.
  package let flag: String
  package let path: String

  package init(flag: String, path: String) {
    self.flag = flag
    self.path = path
  }

  func error(_ reason: String) -> TLSFileError { TLSFileError(file: self, reason: reason) }

  /// Reads the whole file.
  func read() throws(TLSFileError) -> [UInt8] {
    do { return try File<SystemError>(path).readAll(mebibytes: 16) } catch { throw self.error(error.reason) }
  }

  /// A fingerprint that changes when the file is modified or replaced. Empty if `stat` fails.
  func mark() -> [Int] {
    guard let status = fileStatus(path) else { return [] }
    return [
      Int(bitPattern: UInt(status.st_dev)), Int(bitPattern: UInt(status.st_ino)), Int(status.st_size),
      status.st_mtim.tv_sec, status.st_mtim.tv_nsec,
    ]
  }
}

package struct TLSFileError: Error, Equatable, Sendable, CustomStringConvertible {
  package let file: TLSFile
  package let reason: String

  package var description: String { "\(file.flag) \(file.path): \(reason)" }
}

extension TLSFile {
  /// Parses all objects of one kind from the text. The caller must free each.
  static func objects(
    in text: [UInt8], _ next: (OpaquePointer) -> OpaquePointer?
  ) -> (found: [OpaquePointer], isDamaged: Bool) {
    text.withUnsafeBytes { bytes in
      guard let memory = nt_tls_memory(bytes.baseAddress, Int32(clamping: bytes.count)) else { return ([], true) }
      defer { BIO_free(memory) }
      var found: [OpaquePointer] = []
      while let object = next(memory) { found.append(object) }
      return (found, nt_tls_was_end() == 0)
    }
  }
}
