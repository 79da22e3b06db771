// Writes results to standard output or a file, and progress to standard error.
import ArgumentParser
import BenchDrivers
import BenchReports
import Foundation
import Glibc
import NeedletailSystem

final class Output {
  private let descriptor: Int32
  /// The partial file is renamed when the run has succeeded. The previous result file stays intact until then.
  private let target: (partial: String, path: String)?
  /// The ID of the interrupt action that reports the partial results.
  private let interrupt: Int
  /// The run's ID, which distinguishes the lines of several runs in one file.
  private let run: String
  private let start = nanoseconds()
  /// The seconds that had elapsed before the run was resumed.
  private let before: Double
  private var order: Int
  /// A copy of the results, kept if they do not go to a regular file.
  private(set) var copy = ""

  /// Writes to `path`, or to standard output if it is nil.
  convenience init(path: String?) throws {
    try self.init(path: path, after: nil) { "`report` and `compare` can read the file. This run cannot be resumed." }
  }

  /// Appends to the results of `former`, if it is given. `advice` returns the hint that is printed after an interrupt.
  init(path: String?, after former: InterruptedRun?, advice: @escaping @Sendable () -> String) throws {
    // If the reader of a pipe exits, the run must fail with an error, so that it cleans up.
    signal(SIGPIPE, SIG_IGN)
    run = former?.run ?? String(UInt64.random(in: 0...UInt64.max), radix: 36)
    (order, before) = (former?.order ?? 0, former?.seconds ?? 0)
    guard let path else {
      (descriptor, target, interrupt) = (STDOUT_FILENO, nil, Interrupt.add(Self.stop))
      return
    }
    var status = stat()
    let exists = stat(path, &status) == 0
    if exists, status.st_mode & S_IFMT != S_IFREG {
      (descriptor, target) = (open(path, O_WRONLY | O_CLOEXEC), nil)
      interrupt = Interrupt.add(Self.stop)
    } else {
      let target = Self.target(path)
      self.target = target
      descriptor = open(
        target.partial, O_WRONLY | O_CREAT | O_CLOEXEC | (former == nil ? O_TRUNC : O_APPEND), 0o644)
      interrupt = Interrupt.add { Output.leave(target, advice()) }
    }
    guard descriptor >= 0 else {
      let reason = systemMessage(errno)
      Interrupt.cancel(interrupt)
      throw BenchError("cannot write \(path): \(reason)")
    }
  }

  var hasResults: Bool { order > 1 }

  /// The final result file. Nil if the results go to standard output, a device or a pipe.
  var path: String? { target?.path }

  /// The path with symbolic links resolved, and the partial file that will replace it.
  static func target(_ path: String) -> (partial: String, path: String) {
    let final = resolvedPath(path) ?? path
    return (final + ".partial", final)
  }

  deinit {
    Interrupt.cancel(interrupt)
    if descriptor != STDOUT_FILENO, descriptor >= 0 { close(descriptor) }
    guard let target, access(target.partial, F_OK) == 0 else { return }
    // A file with only the header line is not worth keeping.
    if hasResults { progress("the partial results are in \(target.partial)") } else { unlink(target.partial) }
  }

  /// Call when the run has succeeded. With `table`, a CSV file is written next to the result file.
  func finish(table: Bool = false) throws {
    guard let target else { return }
    defer { if table { writeTable(target.path) } }
    guard rename(target.partial, target.path) == 0 else {
      throw BenchError("cannot write \(target.path): \(systemMessage(errno))")
    }
  }

  private func writeTable(_ results: String) {
    do { progress("CSV: \(try CSVExport.write(beside: results))") } catch {
      progress("cannot write the CSV file: \(error)")
    }
  }

  private static func stop() {
    lock.lock()
    printError("\nInterrupted. The result lines so far are complete. Use --out FILE to save results.")
  }

  /// Handles an interrupt. The partial file gets the final name, unless an earlier result file has that name.
  private static func leave(_ target: (partial: String, path: String), _ advice: String) {
    lock.lock()
    var status = stat()
    if stat(target.partial, &status) == 0, status.st_size == 0 {
      unlink(target.partial)
      printError("\nInterrupted before anything was measured.")
      return
    }
    let finalFileExists = access(target.path, F_OK) == 0
    let isMoved = !finalFileExists && rename(target.partial, target.path) == 0
    let place = isMoved ? target.path : target.partial
    printError("\nInterrupted. The partial results are in \(place).\n\(advice)")
  }

  /// Held while a line is written. An interrupt takes it and never releases it, so that no line is truncated.
  private static let lock = NSLock()

  /// The first line is the run's header. All later lines are results.
  func result(_ line: JSONLine) throws {
    var line = line
    if order == 0 { line.add("schema", 3) }
    line.add("run", run)
    if order > 0 {
      line.add("order", order)
      line.add("at_s", figure: before + Double(nanoseconds() &- start) / 1e9)
    }
    order += 1
    if target == nil { copy += line.line + "\n" }
    Self.lock.lock()
    defer { Self.lock.unlock() }
    do { try File<SystemError>(descriptor).write((line.line + "\n").utf8) } catch {
      // Exit with the status of a process that SIGPIPE killed.
      if error.code == EPIPE { throw ExitCode(128 + SIGPIPE) }
      throw BenchError("cannot write results: \(error.reason)")
    }
  }

  func progress(_ text: String) { printError(text) }
}
