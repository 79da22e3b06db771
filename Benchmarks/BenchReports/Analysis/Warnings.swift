// Warnings about the validity of results.
import BenchDrivers

extension Analysis {
  /// The warnings for one ranking, followed by those for all results.
  package func warnings(_ ranking: Ranking) -> [String] { ownWarnings(ranking) + warnings }

  func ownWarnings(_ ranking: Ranking) -> [String] {
    let levels = Set(ranking.places.map(\.participant.reads)).subtracting([""])
    let mixed = levels.count > 1 ? "This table mixes linearizable and serializable reads." : nil
    return [clientDelay(ranking), mixed].compactMap { $0 }
  }

  var generalWarnings: [String] {
    let rankings = rankings.filter { !$0.load.isSearchStep }
    let foreign = median(results.lines.compactMap { $0.fields.number("foreign_cpu") })
    let lacksRepetitions = rankings.contains { $0.places.count > 1 && $0.repetitions < 3 }
    let isUnmerged = rankings.contains { $0.figure.isLatency && !$0.places.allSatisfy(\.series.isMerged) }
    let found: [String?] = [
      results.isUnfinished ? "A run did not finish, so some of its results are missing." : nil,
      Self.memoryWarning(results.lines),
      results.lines.first { $0.fields["skipped_records"] != nil }.map {
        Self.skipWarning($0.fields.text("skipped_records"), $0.fields.text("key_bytes_max")).sanitized
      },
      results.lines.lazy.compactMap(\.fewRecordsWarning).first,
      results.lines.contains { $0.repeatsRecords && $0.fields["engine"] != nil }
        ? "The records repeat, and repeated values compress too well: the sizes of engines that compress are too small."
        : nil,
      affected { $0.misses > 0 }.map { "Requests did not find their keys, and misses are faster than hits: \($0)." },
      affected { $0.errors > 0 }.map { "Requests failed: \($0)." },
      affected(\.isClientBound).map { "The client was the bottleneck: \($0). Raise client-threads." },
      affected { !$0.loadCaveats.isEmpty }.map {
        "These results do not show the requested load or the server's limit: \($0)."
      },
      rankings.contains(where: \.isPaused)
        ? "Pauses of the machine could explain some results, which get no verdict. Pauses by configuration: \(pauseShares)."
        : nil,
      foreign > 0.1
        ? "Other processes used \(percent(min(1, foreign))) of the CPU time, which can change both the values and their "
          + "order. Measure on an idle machine."
        : nil,
      hasExcessThreads
        ? "An engine had more threads than the machine has cores. In a short test they take turns, which inflates the rate."
        : nil,
      lacksRepetitions ? "A significance test requires 3 repetitions. Use 10 to detect small differences." : nil,
      isUnmerged ? "Results without histograms show the median of their repetitions' percentiles." : nil,
    ]
    let handicaps = results.lines.compactMap { line in
      (line.fields["handicap"] as? String).map { "\(line.name): \($0), which is slower." }
    }
    let flaws = results.lines.compactMap { ($0.fields["flaw"] as? String)?.sanitized }.distinct
    return found.compactMap { $0 } + networkWarnings + flaws + coldWarnings + missingPercentiles
      + (Set(handicaps).sorted() + results.remarks).map(\.sanitized)
  }

  private var hasExcessThreads: Bool {
    results.lines.contains {
      $0.fields.text("suite") == "engine"
        && $0.fields.number("threads") ?? 1 > results.runs[$0.run]?.fields.number("cores") ?? .infinity
    }
  }

  private var coldWarnings: [String] {
    // With memory for a share of the data, finding that share in the cache is the purpose, and read-ahead evicts it.
    let lines = results.lines.filter { $0.readsDisk && $0.fields.text("suite") == "engine" && !$0.hasMemoryShare }
    let lmdb = lines.filter { $0.program.hasPrefix("lmdb") }
    let modes = Set(lmdb.map { $0.fields.text("config").contains("MDB_NORDAHEAD") })
    let gets = lines.filter { $0.fields.text("test") == "get" && !$0.isSampled }
    func thin(_ line: ResultLine) -> Int { line.conditions["thin"].flatMap { Int("\($0)") } ?? 1 }
    // Beside a shorter run, a longer one is meant to fill the cache. No disk responds within 15 µs.
    let thinnest = gets.map(thin).max()
    let warmed = gets.filter { thin($0) == thinnest && Metric.p50.value($0.fields) ?? .infinity < 15_000 }
      .map(\.name.sanitized)
    let found: [String?] = [
      warmed.isEmpty
        ? nil
        : "Most gets of \(Set(warmed).sorted().joined(separator: ", ")) found a page that an earlier read had cached. "
          + "Use a store of several hundred MB, and enough 'thin' for only a few thousand gets.",
      modes.count == 1 && lmdb.count < lines.count
        ? "LMDB's speed from disk depends on read-ahead. Measure it both ways, as with --with 'other=lmdb"
          + (modes == [true] ? "'." : " MDB_NORDAHEAD'.") : nil,
    ]
    return found.compactMap { $0 }
  }

  /// Nil unless a result that depends on the disk was measured without one.
  package static func memoryWarning(_ lines: [ResultLine]) -> String? {
    let affected = lines.filter { ["tmpfs", "ramfs"].contains($0.fields.text("filesystem")) && $0.dependsOnDisk }
    guard let filesystem = affected.first?.fields.text("filesystem") else { return nil }
    return
      "The data of \(Set(affected.map(\.name)).sorted().joined(separator: ", ").sanitized) is on \(filesystem), where "
      + "syncs cost nothing and no cache is cold. Use --dir with a directory on a disk."
  }

  package static func skipWarning(_ count: String, _ keyLengthMax: String) -> String {
    "All engines skip \(counted(count, "record")) of the data file: not all can store keys longer than \(keyLengthMax) bytes."
  }

  /// Each measurement once, without the steps of searches.
  package var measurements: [LoadResults] {
    resultsByLoad.filter { !$0.load.isSearchStep && ($0.load["operation"].isEmpty || results.isSelection) }
  }

  /// The first few results that match: `etcd at 1,000 reads/s (3 errors); and 2 more`.
  private func affected(_ matches: (ConfigurationResults) -> Bool) -> String? {
    let all = measurements.flatMap { loadResults in
      loadResults.participants.filter(matches).map {
        "\($0.label) at \(names[loadResults.load]) (\($0.caveats.joined(separator: ", ")))"
      }
    }
    if all.isEmpty { return nil }
    return all.prefix(3).joined(separator: "; ") + (all.count > 3 ? "; and \(all.count - 3) more" : "")
  }

  private var missingPercentiles: [String] {
    percentiles.filter { requested.contains($0) || $0 == asked && $0 != .p50 }.compactMap { figure in
      let count = resultsByLoad.count {
        $0.load["within"].isEmpty && ranking($0.load, figure) == nil && !$0.participants.allSatisfy(\.fellBehind)
      }
      guard count > 0, let slower = figure.slower else { return nil }
      let needed = grouped(JSONLine.figure((10 / slower - 1e-3).rounded(.up)))
      return
        "No p\(figure.share) for \(counted("\(count)", "load")): it needs histograms of \(needed) requests in total."
    }
  }

  /// Warns if the client's delay exceeds a quarter of the best latency. In an open loop, every latency includes that
  /// delay.
  private func clientDelay(_ ranking: Ranking) -> String? {
    guard let slower = ranking.figure.slower, let best = ranking.places.first,
      let late = MergedHistogram(best.participant.lines.map { $0.fields.text("late_hdr") })?.value(slower: slower),
      late > best.series.value / 4
    else { return nil }
    let part = late > 0.9 * best.series.value ? "Nearly all" : percent(late / best.series.value)
    return
      "\(part) of \(best.label)'s latency is client delay (\(ranking.figure.text(late))). Measure on an idle machine."
  }
}

extension ResultLine {
  fileprivate var fewRecordsWarning: String? {
    let field = repeatsRecords ? "source_records" : "n"
    guard fields.text("data") == "file", fields.number(field) ?? .infinity < 1_000 else { return nil }
    let subject = repeatsRecords || fields["source_records"] == nil ? "The data file" : "The sample"
    return
      "\(subject) has only \(counted(fields.text(field).sanitized, "record")). Results need 1,000 or many more to be "
      + "typical of a real store."
  }

  /// Whether the measurement syncs writes, or means to read from the disk.
  fileprivate var dependsOnDisk: Bool {
    if readsDisk { return true }
    let test = fields.text("test")
    let writes = ([self] + operationLines).contains {
      $0.operation == "put" || YCSBStep(rawValue: $0.operation)?.writes == true
    }
    return switch fields.text("suite") {
    case "engine": WriteTest.all.contains { $0.name == test && $0.syncs != .never }
    case "mvcc": test == "compact" || test.hasPrefix("restart")
    case "watch": true
    case _ where fields["engine"] != nil: writes && fields.text("config").contains("durable writes")
    default: writes || test.hasSuffix("+writer") || fields["event_list"] != nil
    }
  }
}
