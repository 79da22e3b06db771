// Where a matrix's results go, and how to go on with them.
import ArgumentParser
import Foundation

/// The programs and files of a run.
struct RunOptions: ParsableArguments {
  @Option(help: "Write the JSON lines to this file instead of standard output.") var out: String?
  @Flag(help: "Write the results beside --out as a table, too, for spreadsheets.") var csv = false
  @Option(help: "An older needletail: each configuration of ours runs with it, too, as 'NAME before'.")
  var against: String?
  @Option(help: "The needletail to start; the one beside this program when left out.") var needletail: String?
  @Option(help: "The etcd to start as 'etcd'; the one in PATH when left out.") var etcd: String?
  @Option(help: "Another etcd, to start as 'etcd2': versions differ in what a request costs.") var etcd2: String?
  @Flag(help: "Leave the processors to the kernel.") var noPin = false
  @Option(help: "Folder for the stores; a temporary one when left out.") var dir: String?

  func validate() throws { if csv, out == nil { throw ValidationError("--csv writes beside --out: name that") } }

  var programs: ServerPrograms { ServerPrograms(needletail: needletail, etcd: etcd, etcd2: etcd2, against: against) }
}

extension RunOptions {
  /// For a command that has only some of these flags.
  init(out: String?, csv: Bool = false, dir: String?, needletail: String? = nil, noPin: Bool = false) {
    (self.out, self.csv, self.dir, self.needletail, self.noPin) = (out, csv, dir, needletail, noPin)
    (against, etcd, etcd2) = (nil, nil, nil)
  }
}

/// Ignores errors: a target's cleanup must continue when the terminal is gone.
func say(_ text: String) { try? FileHandle.standardError.write(contentsOf: Data((text + "\n").utf8)) }

struct MatrixRun {
  var options: RunOptions
  var resumes = false
  /// Tells matrices with other settings apart. Nil for a matrix that a command has constructed, which cannot be resumed.
  var settings: String?

  var isMatrix: Bool { settings != nil }

  func output(after former: FormerRun?) throws -> Output {
    isMatrix ? try Output(path: options.out, after: former, advice: advice) : try Output(path: options.out)
  }

  /// What an interrupted run has left; nil where nothing was asked for, or is there.
  func former() throws -> FormerRun? {
    guard resumes, let out = options.out, let former = try FormerRun(path: out) else { return nil }
    guard former.head["settings"] as? String == settings else {
      throw BenchError(
        "\(out) was measured with other settings or programs: leave out --resume to start again, or name another --out")
    }
    try former.begin()
    return former
  }

  private var advice: @Sendable () -> String {
    let command = argumentsWithoutPassword + (resumes ? [] : ["--resume"])
    let text = command.map { word in
      word.contains { !($0.isLetter || $0.isNumber || "-_./=,:+@%".contains($0)) }
        ? "'" + word.replacingOccurrences(of: "'", with: "'\\''") + "'" : word
    }.joined(separator: " ")
    return { "Go on with: \(text)" }
  }

  /// What the figures say, for people, and where their page is. `folder` is a place for them where they went into no file.
  func answer(_ output: Output, folder: String) throws {
    guard isMatrix else { return }
    let path = output.path ?? folder + "/results"
    if output.path == nil, !FileManager.default.createFile(atPath: path, contents: Data(output.copy.utf8)) {
      throw BenchError("cannot write \(path)")
    }
    var lines = try Answers(paths: [path]).terminal.split(separator: "\n", omittingEmptySubsequences: false)
    // It says how to make the page, which is made here.
    if lines.last?.hasPrefix("Page: ") == true { lines.removeLast() }
    output.progress("\n" + lines.joined(separator: "\n") + (output.path == nil ? "" : "\n" + Self.makePage(of: path)))
  }

  /// By a process of its own: whatever a page fails at, the results are safe and the run has succeeded.
  private static func makePage(of results: String) -> String {
    let page = beside(results, ".html")
    // An old one would pass for this run's.
    try? FileManager.default.removeItem(atPath: page)
    _ = Binary.own.flatMap { Machine.output($0.path, ["report", results, "--out", page]) }
    if FileManager.default.fileExists(atPath: page) { return "Page: \(page)" }
    return "There is no page; `needletail-bench report \(results) --out \(page)` tells why."
  }

  /// The first line of the results.
  func head(
    _ matrix: Matrix, suite: String, directory: String, programs: JSONLine? = nil,
    _ probes: [String: [String: Double]]? = nil
  ) -> JSONLine {
    var line = Machine.describe(suite: suite, directory: directory)
    if let programs { line.add("programs", programs) }
    guard let settings else { return line }
    matrix.describe(&line)
    line.add("settings", settings)
    guard let probes else { return line }
    var tests = JSONLine()
    for (test, rates) in probes.sorted(by: { $0.key < $1.key }) {
      var labels = JSONLine()
      for (label, rate) in rates.sorted(by: { $0.key < $1.key }) { labels.add(label, Int(rate)) }
      tests.add(test, labels)
    }
    line.add("probes", tests)
    return line
  }
}
