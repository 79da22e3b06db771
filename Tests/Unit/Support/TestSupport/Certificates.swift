import Foundation

/// Certificates of all kinds, created once per process. `certificates.sh` lists them.
package enum Certificates {
  private static let folder = Result {
    let folder = try TemporaryDirectory()
    let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("certificates.sh")
    let process = try Process.run(URL(fileURLWithPath: "/bin/bash"), arguments: [script.path, folder.path])
    process.waitUntilExit()
    guard process.terminationStatus == 0 else {
      throw SocketError(what: "certificates.sh", code: process.terminationStatus)
    }
    return folder
  }

  package static func path(_ name: String) throws -> String { try folder.get().file(name) }
}
