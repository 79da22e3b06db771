// version: prints the versions of this program and of the API that it implements.

import NeedletailMessages

extension Command {
  static let version = Command(
    words: ["version"], usage: "", summary: "Prints the version of needletailctl"
  ) { _ in StandardOutput.write(VersionCommand.text) }
}

enum VersionCommand {
  static var number: String { Version.program }
  static var text: String { "needletailctl version: \(Version.program)\nAPI version: \(Version.tool)\n" }
}
