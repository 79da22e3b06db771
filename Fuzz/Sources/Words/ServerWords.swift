// The server's.

@testable import NeedletailMessages
@testable import needletail

enum ServerWords {
  /// Numbers and durations, where sums and products are; the rest now and then.
  private static let flags = FlagTable.server.flags.filter { $0.meaning.isUsed && $0.kind != .boolean }

  static func start(_ input: inout Input) {
    var line: [String] = []
    var environment: [String: String] = [:]
    var file = ""
    let way = input.byte() & 3
    while !input.isEmpty {
      let name = flags[Int(input.byte()) % flags.count].name
      let text = input.text()
      switch way {
      case 0: environment[Flag.variable(name)] = text
      case 1: file += "\(name): \(text)\n"
      default: line += input.byte() & 1 == 0 ? ["--\(name)=\(text)"] : ["--\(name)", text]
      }
    }
    judge(way == 1 ? ["--config-file", "file"] : line, environment, Array(file.utf8))
  }

  static func read(file: [UInt8]) {
    judge(["--config-file", "file"], [:], file)
    let text = String(decoding: file, as: UTF8.self)
    _ = (GoDuration(text)?.milliseconds, Flag.integer(text))
    judge(text.split(separator: " ").map(String.init), [:], [])
  }

  private static func judge(_ line: [String], _ environment: [String: String], _ file: [UInt8]) {
    do throws(FlagError) {
      let values = try FlagValues(line, environment: environment, table: .server) { (_) throws(FlagError) in
        try ConfigFile(file)
      }
      _ = try Configuration(values)
    } catch {
      precondition(!error.description.isEmpty, "a refusal without a word")
    }
  }
}

extension Flag.Meaning {
  fileprivate var isUsed: Bool { if case .used = self { true } else { false } }
}
