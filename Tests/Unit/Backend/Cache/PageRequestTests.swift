// Requests for pages change no result and stay inside the file.
import Testing

@testable import NeedletailBackend

struct PageRequestTests {
  @Test func adjacentPagesShareARequestAndPagesBeyondTheFileHaveNone() throws {
    try Patient(pageSize: 4_096).open().withTree { tree in
      func calls(_ runs: [(PageID, Int)]) -> Int {
        let before = tree.source.requests
        var requests = PageRequests(tree.source)
        for (first, count) in runs { requests.add(first, count: count) }
        requests.finish()
        return tree.source.requests - before
      }
      let end = tree.source.limit
      #expect(calls([(16, 1), (17, 2), (17, 1)]) == 1 && calls([(18, 1), (17, 1), (40, 1)]) == 2)
      #expect(calls([(0, 100)]) == 4 && calls([(end - 1, 1)]) == 1)
      #expect(calls([(end, 1), (end - 1, 2), (.max, 1), (.max, 1 << 22), (1, 1 << 22)]) == 0)
    }
  }

  @Test(arguments: [true, false], seeds(4))
  func coldAndWarmReadersGetTheSameResultsAndErrors(verifiesReads: Bool, seed: UInt64) throws {
    let intact = try Patient(pageSize: 512, count: 2_000)
    let keys = intact.entries.keys.sorted(by: lexicographic)
    let levels = [intact.find(.leaf), intact.find(.branch, level: 1), intact.find(.branch, level: 2)]
    var (random, errors) = (SeededGenerator(seed), 0)
    for round in 0..<40 {
      let (patient, pages) = (intact.copy(), levels[round % 3])
      patient.edit(pages[random.below(pages.count)], seals: random.below(4) > 0) { page in
        for _ in 0..<round / 3 { page.setU16(20 + 2 * random.below(246), 0xffff - random.below(0x8000)) }
      }
      let batches = (0..<5).map { _ in (0..<100).map { _ in keys[random.below(keys.count)] } + [[], [255]] }
      let (warm, cold) = (
        try read(patient, batches, verifiesReads, isCold: false),
        try read(patient, batches, verifiesReads, isCold: true)
      )
      if warm != cold {
        // A cold batch consists of single gets. Among unsorted separators, those may choose another child than a warm batch.
        let single = try read(patient, batches, verifiesReads, isCold: false) { tree, keys in
          try keys.map { try tree.value($0) }
        }
        #expect(single == cold, "round \(round)")
      }
      errors += cold.count { $0.error != nil }
    }
    #expect(errors > 0)
  }

  private struct Outcome: Equatable {
    var values: [[UInt8]?] = []
    var error: String?
  }

  private func read(
    _ patient: Patient, _ batches: [[[UInt8]]], _ verifiesReads: Bool, isCold: Bool,
    get: (TreeView, [[UInt8]]) throws -> [[UInt8]?] = { try $0.values($1) }
  ) throws -> [Outcome] {
    var outcomes: [Outcome] = []
    var options = options(pageSize: patient.pageSize)
    options.verifiesReads = verifiesReads
    try Database(store: patient.copy().store, path: "patient", options: options).withTree { tree in
      func record(_ body: (inout [[UInt8]?]) throws -> Void) {
        var outcome = Outcome()
        if isCold { tree.source.assumeMisses() }
        do { try body(&outcome.values) } catch { outcome.error = "\(error)" }
        outcomes.append(outcome)
      }
      for keys in batches { record { $0 = try get(tree, keys) } }
      for direction in [1, -1] {
        record { values in
          var cursor = tree.cursor()
          batches[0][0].withUnsafeBytes { key in
            if isCold { cursor.request(ScanExtent(lower: key, upper: nil, descends: direction < 0, entriesMax: 300)) }
          }
          _ = try direction > 0 ? cursor.first() : cursor.last()
          while cursor.isValid {
            values.append(Array(try cursor.entry.value))
            _ = try cursor.step(direction)
          }
        }
      }
    }
    return outcomes
  }
}
