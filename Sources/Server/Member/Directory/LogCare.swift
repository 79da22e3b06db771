// Inspects the WAL of a stopped server, and truncates a corrupt one at an operator's request.
//
// The database and the WAL overlap: entries up to the applied index are in both. A corrupt WAL therefore loses only the
// unapplied entries after the corruption. A WAL that is truncated below the applied index gets a marker that continues
// it from that index, as after a snapshot.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot
import NeedletailWAL

package struct LogInspection: Sendable {
  /// Nil if the log could not be read to its end.
  package var report: RecoveryReport?
  /// The error that stopped the read.
  package var failure: WALError?
  /// The number of entries read, and the first and last of them.
  package var entries: UInt64 = 0
  package var first = LogMark()
  package var last = LogMark()
  /// The last entry applied to the database file.
  package var applied: LogMark

  /// The corruption at which a repair would truncate the log.
  package var corruption: WALCorruption? {
    if case .corrupt(let place)? = failure { place } else { nil }
  }

  /// The entries that a truncation would lose: the unapplied ones after the corruption. Nil if there are none.
  package var lost: ClosedRange<UInt64>? {
    guard let corruption else { return nil }
    let held = max(last.index, applied.index)
    return held < corruption.lastIndex ? (held + 1)...corruption.lastIndex : nil
  }
}

/// Holds the data directory's lock until `close`.
package final class LogCare {
  private let directory: DataDirectory
  private let applied: LogMark
  private let options: WALOptions

  /// Fails if no server has ever used the directory, rather than creating it.
  package init(_ path: String) throws(RecoveryError) {
    guard access(path + "/member/identity", F_OK) == 0 else {
      throw .system(operation: "open", path: path + "/member/identity", code: errno)
    }
    guard try IdentityFile.load(path + "/member")?.isReplica != true else {
      throw .badIdentity(path: path, why: "this is a replica's data directory, which has no write-ahead log")
    }
    directory = try DataDirectory(path)
    do throws(RecoveryError) {
      applied = try LogCare.applied(directory.databasePath)
    } catch {
      directory.close()
      throw error
    }
    var options = WALOptions()
    options.storeID = directory.identityFile.logID
    options.mustExist = directory.identityFile.parts.contains(.log)
    // No background work: only the requested operation may change the directory.
    options.background = false
    self.options = options
  }

  package func close() { directory.close() }

  private static func applied(_ path: String) throws(RecoveryError) -> LogMark {
    // A crash before the first checkpoint can leave no database.
    guard access(path, F_OK) == 0 else { return LogMark() }
    let words = try DataDirectory.checkpoint(of: path).words
    if words[StoreWord.format] != 0 {
      do { _ = try StoreCheck(words: words) } catch { throw .store(error) }
    }
    return LogMark(index: words[StoreWord.appliedIndex], term: words[StoreWord.appliedTerm])
  }

  /// Reads the whole log and changes nothing.
  package func look() -> LogInspection {
    var findings = LogInspection(applied: applied)
    do throws(WALError) {
      let device = ReadOnlyLogDevice(directory.logPath)
      var options = options
      options.generationMin = try TermFile(device).generation
      findings.report = try WAL.inspect(device: device, options: options) { record in
        guard case .entry(let index, let term, _) = record else { return }
        if findings.entries == 0 { findings.first = LogMark(index: index, term: term) }
        findings.entries += 1
        findings.last = LogMark(index: index, term: term)
      }
    } catch {
      findings.failure = error
    }
    return findings
  }

  /// Truncates a corrupt log at the corruption. Later entries that the database has not applied are lost. The removed
  /// data stays in the WAL directory, under the names in the report.
  package func cut() throws(RecoveryError) -> RecoveryReport {
    if let damage = look().failure {
      try LogOpener(directory: directory.logPath, options: options).prepareRepair(of: .log(damage))
    }
    var options = options
    options.repairs = true
    let log: WAL
    do { log = try WAL.open(directory: directory.logPath, options: options) { _ in } } catch { throw .log(error) }
    defer { log.close() }
    let report = log.recovery
    guard report.last.index < applied.index else { return report }
    do {
      _ = try log.append(snapshot: applied)
      _ = try log.submit()
      _ = try log.reap(wait: true)
    } catch {
      throw .log(error)
    }
    return report
  }
}
