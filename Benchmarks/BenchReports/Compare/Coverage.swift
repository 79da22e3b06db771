// What two result sets do not have in common, and the failures that only the new one has.
import BenchDrivers

struct Coverage {
  private static let namesMax = 20

  let old: ResultFile
  let new: ResultFile

  /// Names the results that only one side has, and the conditions in which the others differ.
  var warnings: [String] {
    let names = LoadNames([old, new].flatMap { $0.participants.keys.map(\.load) })
    let missing = [("before", old, new), ("after", new, old)].compactMap { side, own, other -> String? in
      let cells = own.participants.keys.filter { other.participants[$0] == nil }
      let loads = Set(cells.map(\.load))
      let all = cells.filter { $0.load == $0.load.whole || !loads.contains($0.load.whole) }
        .map { "\(names[$0.load]), \($0.label.sanitized)" + ($0.prefix.map { ", prefix '\($0.sanitized)'" } ?? "") }
        .sorted()
      if all.isEmpty { return nil }
      return "not compared, because measured only \(side): " + all.prefix(Self.namesMax).joined(separator: "; ")
        + (all.count > Self.namesMax ? "; and \(all.count - Self.namesMax) more" : "")
    }
    let differing = old.participants.flatMap { cell, before -> Set<String> in
      let lines = before.lines + (new.participants[cell]?.lines ?? [])
      // `changedKeys` has the details of a target's own keys.
      return Identity.differingConditions(lines).union(Identity.differing(lines.map(\.inputs)))
        .subtracting(cell.load["data"] == "existing" ? ["data"] : [])
    }
    return missing + changedKeys
      + (differing.isEmpty
        ? [] : ["compared results differ in: " + Set(differing).sorted().joined(separator: ", ").sanitized])
  }

  private var changedKeys: [String] {
    func keys(_ line: ResultLine) -> String {
      "\(counted(line.fields.text("n"), "key")) of \(grouped(line.fields.text("key_bytes"))) bytes"
    }
    return old.participants.compactMap { cell, results -> String? in
      guard cell.load["data"] == "existing", let after = new.participants[cell]?.lines[0],
        case let before = results.lines[0], keys(before) != keys(after) || before.inputs["data"] != after.inputs["data"]
      else { return nil }
      let change =
        keys(before) == keys(after)
        ? "other keys, but still \(keys(after))" : "\(keys(before)) before, and \(keys(after)) after"
      return "the records of \(cell.label) differ: \(change)".sanitized
    }.sorted().distinct
  }

  /// Why no verdict is possible, if an unfinished run lacks results. If both are unfinished, both may lack the same.
  var gap: String? {
    func lacks(_ own: ResultFile, _ other: ResultFile) -> Bool {
      own.isUnfinished
        && other.participants.contains { own.participants[$0.key]?.lines.count ?? 0 < $0.value.lines.count }
    }
    let subject =
      old.isUnfinished && new.isUnfinished
      ? "the" : lacks(old, new) ? "the baseline" : lacks(new, old) ? "the new" : nil
    return subject.map {
      "\($0) run did not finish and lacks results: run it again, or complete a matrix with --resume"
    }
  }

  /// The failures that occur in every new repetition and in no old one. They may leave no value to compare.
  func newFailures(_ cell: Cell, judgesCapacity: Bool) -> [String] {
    guard cell.isSubject, let before = old.participants[cell]?.lines, let after = new.participants[cell]?.lines,
      min(before.count, after.count) >= 3
    else { return [] }
    let isMeasured = !cell.load.isBackground
    let failures: KeyValuePairs<String, (ResultLine) -> Bool> = [
      "no rate meets the limit any more": { judgesCapacity && $0.fields.number("capacity_per_s") == 0 },
      "a background load misses its rate": { isMeasured && $0.missesBackgroundRate },
      "the server is saturated": { isMeasured && $0.isSaturated },
      "requests fail": { $0.fields.number("errors") ?? 0 > 0 },
      "requests have misses": { $0.unexpectedMisses > 0 },
      "no request succeeds": {
        isMeasured && ($0.fields.number("requests") == 0 || $0.fields.number("ops_per_s") == 0)
      },
    ]
    return failures.filter { !before.contains(where: $0.value) && after.allSatisfy($0.value) }.map(\.key)
  }
}
