// Reads script files, and reports their errors.

import NeedletailSystem

package struct ScriptError: Error, CustomStringConvertible {
  package var path: String
  package var reason: String
  package var description: String { "\(path): \(reason)" }
}

func readFile(_ path: String) throws(ScriptError) -> String {
  let bytes: [UInt8]
  do { bytes = try File<SystemError>(path).read(.max) } catch { throw ScriptError(path: path, reason: error.reason) }
  guard let text = String(validating: bytes, as: UTF8.self) else {
    throw ScriptError(path: path, reason: "not UTF-8 text")
  }
  return text
}
