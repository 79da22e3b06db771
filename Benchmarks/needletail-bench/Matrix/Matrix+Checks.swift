// Combinations of settings that cannot be measured. They are rejected before anything starts.
import BenchDrivers
import BenchReports
import Glibc

extension Matrix {
  private static let intervalsMax = 10_000.0

  func checkCombinations() throws {
    try require(
      Set(labels).count == labels.count, "configuration names must be unique: " + labels.joined(separator: ", "))
    try require(
      ask.limit == nil || loads.contains(where: \.isOpen),
      "'within' searches for a rate or sets a goal for a fixed one, so it needs servers and a load with 'loop: open'")
    for dataset in datasets where dataset.keySize != nil {
      try require(Dataset(shape: dataset.shape).hasComputedKeys, "the shape \(dataset.shape) takes no 'key-size'")
    }
    try checkInputFiles()
    if case .engines(let engines) = subject { return try check(engines) }
    if hasScenarios { return try checkScenarios() }
    try checkRecords()
    for workload in workloads { try check(workload) }
    try require(
      !servers.contains { $0.base == .needletailLocal } || workloads.allSatisfy { $0.test == .get },
      "needletail-local runs only the test get: add writes with 'beside'")
    for load in loads { try check(load) }
  }

  private var hasUniformRecords: Bool {
    requests == nil && datasets.allSatisfy { $0.source == .generated && $0.valueSizes.isConstant }
  }

  private func checkInputFiles() throws {
    try require(requests == nil || tests.contains("get"), "'requests' has the keys of the test get: add it to 'tests'")
    try require(requests == nil || distributions == nil, "'requests' cannot be combined with 'distribution'")
    let pipes = datasets.flatMap(\.pipes)
    try require(
      pipes.distinct.count == pipes.count,
      "a pipe can be read only once, for one dataset: save the data file and the requests to files")
  }

  /// Drops the `floor` server if it cannot run the matrix. It is only a reference, and must not block the other
  /// servers.
  mutating func dropFloorIfUnsupported() {
    let others = servers.filter { $0.base != .floor }
    let isPlain = loads.allSatisfy {
      $0.events.isEmpty && !$0.isCold.contains(true) && !$0.restarts && !$0.withWriter
        && $0.background.allSatisfy { $0.test == .get }
    }
    let isSuited = isPlain && hasUniformRecords && workloads.allSatisfy { $0.test == .get }
    guard !isSuited, !others.isEmpty, others.count < servers.count else { return }
    subject = .servers(others)
    warnings.append(
      "floor is skipped: it runs only get, on generated records of one size, without requests, events, writer or cold cache"
    )
  }

  mutating func warnAboutPartialEffects(of flags: Settings) {
    for load in loads where !servers.isEmpty {
      guard let most = load.clientThreads.max(), let fewest = load.connections.min(), most > fewest else { continue }
      let place =
        load.line.flatMap { flags.has("client-threads") ? nil : "line \($0): 'client-threads'" } ?? "--client-threads"
      warnings.append(
        "\(place) is reduced to \(fewest) with \(counted("\(fewest)", "connection")): each thread needs one")
    }
    for setup in servers where setup.server.isTarget || [.floor, .needletailLocal].contains(setup.base) {
      let isLocal = setup.base == .needletailLocal
      for name in Setup<ServerName>.axisNames where flags.has(name) && (isLocal || name != "reads" && servers.count > 1)
      {
        warnings.append("--\(name) has no effect for '\(setup.label)'")
      }
    }
  }

  private func require(_ condition: Bool, _ problem: @autoclosure () -> String) throws {
    if !condition { throw BenchError(problem()) }
  }

  private func check(_ engines: [Setup<EngineName>]) throws {
    let isLimited = engines.contains { $0.server.memory != nil }
    try require(
      !isLimited || loads.allSatisfy { $0.memoryShares == [nil] }, "'memory' cannot be combined with 'memory-share'")
    let evicts = limitsEngineMemory || loads.contains { $0.isCold.contains(true) }
    if loads.contains(where: \.inProcesses) {
      try require(!evicts && !hasYCSBWorkloads, "reader processes take no 'memory', 'cache: cold' or YCSB workload")
      for setup in engines {
        try require(
          setup.base.sharing != nil, "'\(setup.label)' has no reader processes: use backend, lmdb or lmdb-writemap")
      }
    }
    for test in ReadTest.all where tests.contains(test.name) { try check(test) }
    guard !hasYCSBWorkloads else {
      try require(
        tests.allSatisfy(YCSBMatrix.testNames.contains), "YCSB workloads on engines need a matrix of their own")
      try require(
        !evicts && loads.count == 1 && loads[0].threads.count == 1 && !loads[0].withWriter && loads[0].thin == 1,
        "YCSB workloads on engines take one load with one value of 'threads', and no memory, cache, writer or thin")
      try require(
        records.source == .generated || !workloads.contains { $0.mix?.inserts == true },
        "YCSB workloads that insert need generated records: with 'data-file', use a, b, c and f")
      return try require(
        datasets.count == 1, "YCSB workloads on engines take one value each of n, key-size and value-size")
    }
    try require(
      !evicts || !engines.contains { $0.base == .hash }, "hash has no files: it takes no 'memory' or 'cache: cold'")
    try require(
      !isLimited || tests.allSatisfy(EngineTests.isRead),
      "an engine's 'memory' supports only read tests: name them in 'tests'")
  }

  private func check(_ test: ReadTest) throws {
    let loads = loads.filter { $0.runs(test.name) }
    try require(!loads.isEmpty, "no load runs the test \(test.name): add it to the 'tests' of a load")
    for load in loads where load.inProcesses || test.getsEachKeyOnce {
      try require(
        !test.getsEachKeyOnce || !load.inProcesses && !load.withWriter,
        "\(test.name) has the store to itself in a new process, so it takes no 'processes' or 'writer'")
      try require(
        datasets(of: load).allSatisfy(\.pipes.isEmpty),
        "the reader processes of \(test.name) read the data file again, so it cannot be a pipe: save it to a file")
    }
  }

  private func checkScenarios() throws {
    let these = "watch and the mvcc tests"
    try require(
      tests.allSatisfy(ScenarioMatrix.testNames.contains) && workloadFile == nil,
      "\(these) cannot be mixed with other tests: put them in a matrix of their own")
    for setup in servers {
      let options = setup.server
      let isPlain = options.members == 1 && !options.tls && !options.auth && options.reads == .linearizable
      try require(
        setup.base == .needletail && !options.isTarget && isPlain && options.replicas == 0 && options.socket == .tcp,
        "'\(setup.label)': \(these) need 'server: needletail' without members, tls, auth, socket, reads and replicas")
    }
    try require(
      loads.allSatisfy {
        !$0.isOpen && $0.clientThreads == [1] && $0.isCold == [false] && $0.interval == nil && $0.events.isEmpty
          && $0.background.isEmpty
      },
      "\(these) take no rates, client-threads, cache, interval or events, and no background loads")
    try require(
      datasets.count == 1 && hasUniformRecords && datasets[0].shape == .pods && distributions == nil,
      "\(these) take one value each of n, key-size and value-size, and no shape, data-file or distribution")
    try require(datasets[0].count >= 100 || tests == ["watch"], "the mvcc tests need an 'n' of 100 or more")
    try require(
      datasets[0].valueSizes.max >= 16 || !tests.contains("watch"), "watch needs a 'value-size' of 16 or more")
    try checkRecords()
  }

  private func checkRecords() throws {
    if records.source == .existing {
      try require(
        servers.allSatisfy(\.server.isTarget),
        "'existing' reads a running server's keys: every configuration must be a target")
      try require(records.prefix != nil, "'existing' needs a 'prefix'; an empty one means all keys")
      try require(!loads.contains(where: \.withWriter), "'existing' writes nothing: remove 'writer'")
    } else if servers.contains(where: \.server.isTarget) {
      try require(records.prefix != "", "a target's 'prefix' must not be empty")
    }
    for dataset in datasets {
      let least = dataset.keyPrefix.utf8.count + RecordShape.numberLength
      try require(
        dataset.keySize ?? least >= least, "'key-size' must be at least \(least) with the prefix \(dataset.keyPrefix)")
    }
  }

  private func check(_ workload: ServerWorkload) throws {
    let name = workload.name
    try require(!workload.writes || records.source != .existing, "'existing' writes nothing, but the test \(name) does")
    for setup in servers {
      try require(
        !workload.needsOrderedKeys || !setup.base.isRedis, "'\(setup.label)' has no key order, which \(name) needs")
      if setup.base == .floor {
        try require(workload.test == .get && hasUniformRecords, "floor runs only get, on generated records of one size")
      }
    }
    guard workload.mix?.inserts == true else { return }
    // Inserted keys would stay on a target, and a data file has no further records.
    try require(
      records.source == .generated && !servers.contains(where: \.server.isTarget),
      "\(name) inserts records, which needs generated records and servers that the benchmark starts")
    for dataset in datasets {
      try require(dataset.hasComputedKeys, "\(name) inserts records, which the shape \(dataset.shape) does not support")
    }
  }

  private func check(_ load: Load) throws {
    let length = load.seconds ?? seconds
    try require(
      !load.hasAutoRates || ask.limit != nil || datasets.count == 1,
      "'rates: auto' needs a single dataset: name the rates")
    try require(
      !load.hasAutoRates || ask.limit == nil || load.events.isEmpty && !load.isCold.contains(true) && !load.restarts,
      "'within' cannot be combined with events, 'restart' or 'cache: cold'")
    try checkBackgroundEndpoints(load)
    for background in Set(load.background) { try check(background.workload) }
    try require(
      length / (load.interval ?? length) <= Self.intervalsMax, "'interval' is too short: 10,000 intervals at most")
    for setup in servers {
      let isStarted = !setup.server.isTarget && setup.base != .floor
      try require(
        isStarted || !load.isCold.contains(true),
        "'cache: cold' restarts the server, but '\(setup.label)' cannot be restarted")
      try require(isStarted || !load.restarts, "'restart' is set, but '\(setup.label)' cannot be restarted")
      for event in load.events {
        try require(
          isStarted && setup.base.isEtcdCompatible, "\(event) needs a needletail or etcd that the benchmark starts")
        try require(
          event.kind != .killLeader || setup.server.members >= 3, "\(event) needs 3 or more members in '\(setup.label)'"
        )
        try require(event.seconds < length, "\(event) is after the end of the measurement: raise 'seconds'")
      }
    }
    let kills = load.events.count { $0.kind == .killLeader }
    try require(kills <= 1, "a load can have only one kill-leader event")
    try require(
      kills == 0 || !load.withWriter,
      "'writer' cannot be combined with kill-leader: use a test with writes, such as ycsb-b")
  }
}

extension Dataset {
  /// The paths of its input files that cannot be read twice.
  fileprivate var pipes: [String] {
    [file, requests].compactMap { $0 == "-" ? "/dev/stdin" : $0 }.filter { path in
      var status = stat()
      return path == "/dev/stdin" || stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFIFO
    }
  }
}
