// load --replace: makes the keys under a prefix equal to a file.
//
// Nothing is written until the whole plan is known. The puts precede the deletions, so that a renamed key is never
// missing under both names. No state outlives the process: a repeated reload plans the differences that remain.

import NeedletailClient
import NeedletailSnapshot
import NeedletailSnapshotTools

enum Reload {
  static func run(_ file: InputFile, prefix: [UInt8], _ line: ParsedLine, _ options: GlobalOptions) throws(Failure) {
    let progress = ProgressLine(verb: "")
    defer { progress.end(erasing: true) }
    let client = options.makeClient()
    let plan: ReloadPlan
    do {
      plan = try ReloadPlan(file, prefix: prefix, progress)
      try plan.compare(with: client, progress)
    } catch { throw error.adding("nothing was changed") }

    // An input that was truncated at the end of a line is valid, so only its size can give it away.
    if plan.deleted > plan.existing / 2, !line.isOn(.force) {
      let why = """
        \(file.name) lacks \(plan.deleted) of the \(plan.existing) keys under \(quotedKey(prefix)); \
        check that it is complete, and use --force to delete more than half of the keys
        """
      guard line.isOn(.dryRun) else { throw Failure.message(why).adding("nothing was changed") }
      progress.end(erasing: true)
      printError("Warning: \(why)")
    }
    if !line.isOn(.dryRun) {
      try apply(plan, TransactionWriter(client, limits: options.limits, adapts: true), progress)
    }
    StandardOutput.write("added \(plan.added), changed \(plan.changed), deleted \(plan.deleted)\n")
  }

  private static func apply(_ plan: ReloadPlan, _ writer: TransactionWriter, _ progress: ProgressLine) throws(Failure) {
    let total = plan.added + plan.changed + plan.deleted
    var state: String { "\(writer.confirmed) of \(total) changes are confirmed" }
    func write(_ rows: RowFile, as operation: (ReloadPlan.Pair) -> TxnOperation) throws {
      let run = try rows.endRun()
      while let row = try run.next() {
        try writer.add(operation(row))
        progress.show(state)
      }
      try writer.flush()
    }
    func put(_ pair: ReloadPlan.Pair) -> TxnOperation { .put(PutRequest(key: pair.key, value: pair.value)) }
    do {
      // Only the server knows its size limit. The largest put goes first, so that its rejection changes nothing.
      if let largest = plan.largestPut { try writer.add(put(largest)) }
      try write(plan.puts, as: put)
      try write(plan.deletions) { .deleteRange(DeleteRangeRequest(.key($0.key))) }
    } catch {
      throw failure(error, plan, hasWritten: writer.confirmed > 0, state: state)
    }
  }

  private static func failure(_ error: any Error, _ plan: ReloadPlan, hasWritten: Bool, state: String) -> Failure {
    let advice = "\(state); repeat the command to complete the reload"
    switch error {
    case let error as SnapshotError: return TemporaryRows.failure(error).adding(advice)
    case ClientError.server(.noSpace):
      return Failure.client(.server(.noSpace)).adding(
        "\(state); compact the history, run 'alarm disarm', and repeat the command")
    case let error as ClientError:
      guard error.isTooLarge, !hasWritten, let (key, value) = plan.largestPut else {
        return Failure.client(error).adding(advice)
      }
      return Failure.message(
        "key \(quotedKey(key)) with its value of \(value.count) bytes: \(error); raise --max-request-bytes"
      ).adding("nothing was changed")
    default: return Failure.message("\(error)").adding(advice)
    }
  }
}
