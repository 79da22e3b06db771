import Testing

@testable import NeedletailWAL

/// Errors at every operation of the disk.
@Suite struct FaultTests {
  private static let faults: [SimulatedLogDevice.Fault] = [.error(5), .error(28), .short]

  /// A failure is latched and always gives the same error. The reopened log holds every acknowledged record.
  @Test(arguments: faults)
  func anIOErrorFullDiskOrShortWriteAtAnyWALOperationLosesNoAcknowledgedRecord(_ fault: SimulatedLogDevice.Fault) throws
  {
    var point = 0
    var latched = 0
    var retried = 0
    while true {
      point += 1
      let device = SimulatedLogDevice()
      let driver = Driver(device, smallOptions(), seed: 5)
      device.faults = [point: fault]
      var thrown: WALError?
      do throws(WALError) {
        try open(driver)
        for _ in 0..<90 { try step(driver) }
      } catch { thrown = error }
      if device.operations < point { break }
      if let thrown, let wal = driver.wal {
        // No more faults: only the log's own memory of the error can make it throw.
        device.faults = [:]
        if case .noSpace = thrown, wal.failure == nil {
          retried += 1
          try wal.submit()
          while wal.groupsInFlight > 0 { try driver.reap(wal, wait: true) }
        } else {
          latched += 1
          expectLatched(wal, thrown)
        }
      }
      let random = SharedRandom(UInt64(point))
      let image = device.crashImage { _ in random.chance(50) }
      let found = try replay(image, smallOptions())
      #expect(
        driver.model.prefix(of: found.log, last: found.report.last) != nil,
        "\(fault) at operation \(point): \(found.report), thrown \(String(describing: thrown))")
    }
    // A write that found too little free space is repeated with the same bytes.
    #expect(latched > (fault == .error(5) ? 20 : 5))
    if fault == .error(28) { #expect(retried > 0) }
  }

  private func open(_ driver: Driver) throws(WALError) {
    do { try driver.open() } catch let error as WALError { throw error } catch { throw .replayRefused("\(error)") }
  }

  private func step(_ driver: Driver) throws(WALError) {
    do { try driver.step() } catch let error as WALError { throw error } catch { throw .replayRefused("\(error)") }
  }

  private func expectLatched(_ wal: WAL, _ error: WALError) {
    for _ in 0..<2 {
      #expect(throws: error) { try wal.append(Entry(index: wal.last.index + 1, term: 9, payload: [1])) }
      #expect(throws: error) { try wal.append(HardState()) }
      #expect(throws: error) { try wal.append(snapshot: LogMark(index: 1, term: 1)) }
      #expect(throws: error) { try wal.append(metadata: []) }
      #expect(throws: error) { try wal.submit() }
      #expect(throws: error) { try wal.reap(wait: true) }
      #expect(throws: error) { try wal.reap(wait: false) }
      #expect(throws: error) { try wal.recycle(through: 1) }
      #expect(throws: error) { try wal.check() }
    }
    wal.close()
    #expect(throws: error) { try wal.submit() }
  }

  /// When the disk fills up, the log reports that and keeps its records. It continues once there is free space.
  @Test func aWALOnAFullDiskRejectsWritesUntilSpaceIsFreed() throws {
    let device = SimulatedLogDevice()
    device.capacity = 100 << 10
    let wal = try WAL.open(device: device, options: smallOptions()) { _ in }
    var index: UInt64 = 0
    var rejected: WALError?
    while rejected == nil, index < 2000 {
      let entry = Entry(index: index + 1, term: 1, payload: payload(index, 500))
      do throws(WALError) {
        try wal.append(entry)
        index += 1
        if index % 4 == 0 { try wal.submit() }
      } catch { rejected = error }
    }
    guard case .noSpace = rejected else {
      Issue.record("\(String(describing: rejected))")
      return
    }
    #expect(wal.failure == nil && wal.hasOpenGroup)
    guard case .noSpace = #expect(throws: WALError.self, performing: { try wal.submit() }) else {
      Issue.record("the submission did not report a full disk")
      return
    }
    device.capacity = 1 << 20
    try wal.submit()
    while wal.groupsInFlight > 0 { try wal.reap(wait: true) }
    #expect(wal.durable.index == index)
    wal.close()
    let found = try replay(device, smallOptions())
    #expect(found.report.last.index == index && found.log.entries.count == Int(index))
  }

  /// A copy-on-write disk is full at random times. Rejected writes are repeated at the same place and in order. A power
  /// cut in between leaves a legal prefix, as always.
  @Test func writesRejectedByAFullDiskAreRetriedInOrder() throws {
    var rejections = 0
    let all = seeds(40)
    for seed in all {
      let device = SimulatedLogDevice()
      let driver = Driver(device, smallOptions(), seed: seed)
      let random = SharedRandom(seed ^ 0xF011)
      try driver.open()
      for _ in 0..<150 {
        if random.chance(20) { device.rejectsWrites.toggle() }
        do { try driver.step() } catch WALError.noSpace { rejections += 1 }
        guard random.chance(10) else { continue }
        let found = try replay(device.crashImage { _ in random.chance(50) }, smallOptions())
        #expect(driver.model.prefix(of: found.log, last: found.report.last) != nil, "seed \(seed): \(found.report)")
      }
      let wal = try #require(driver.wal)
      device.rejectsWrites = false
      try wal.submit()
      while wal.groupsInFlight > 0 { try driver.reap(wal, wait: true) }
      #expect(!wal.isFull && wal.failure == nil && wal.durable.index == driver.model.last.index)
      driver.close()
      let found = try replay(device, smallOptions())
      #expect(found.report.last == driver.model.last && !device.sawChangedBuffer, "seed \(seed)")
    }
    if all.count >= 40 { #expect(rejections > 100 * all.count / 40) }
  }

  /// The log of a killed process is read on a disk without space for another segment, and continues once there is
  /// space. Crashes meanwhile change nothing.
  @Test(arguments: [false, true]) func aCrashedLogOpensOnAFullDisk(_ rejectsWrites: Bool) throws {
    var options = smallOptions()
    options.spareSegments = 0
    for seed in seeds(20) {
      let driver = Driver(SimulatedLogDevice(), options, seed: seed)
      try driver.open()
      for _ in 0..<60 { try driver.step() }
      driver.device.killProcess()
      let random = SharedRandom(seed)
      let device = driver.device.crashImage { _ in random.chance(50) }
      let expected = try replay(device.crashImage { _ in true }, options)
      device.rejectsWrites = rejectsWrites
      device.capacity = rejectsWrites ? .max : 0
      for _ in 0..<2 {
        var log = Collected()
        let wal = try WAL.open(device: device, options: options) { log.take($0) }
        #expect(wal.isFull && log == expected.log && wal.last == expected.report.last, "seed \(seed)")
        #expect(throws: WALError.self) { try wal.submit() }
        #expect(wal.failure == nil)
        wal.close()
        let image = device.crashImage { _ in random.chance(50) }
        image.rejectsWrites = false
        #expect(try replay(image, options).log == expected.log, "seed \(seed)")
      }
      var log = Collected()
      let wal = try WAL.open(device: device, options: options) { log.take($0) }
      let next = Entry(index: wal.last.index + 1, term: 99, payload: [1])
      log.take(next)
      try wal.append(next)
      #expect(throws: WALError.self) { try wal.submit() }
      device.rejectsWrites = false
      device.capacity = .max
      try wal.submit()
      #expect(try wal.reap(wait: true).index == next.index && !wal.isFull)
      wal.close()
      #expect(try replay(device, options).log == log, "seed \(seed)")
    }
  }

  /// Opening fails cleanly at every operation, and works afterwards.
  @Test func aFaultAtAnyOperationOfOpeningLeavesTheLogIntact() throws {
    let device = SimulatedLogDevice()
    let driver = Driver(device, smallOptions(), seed: 6)
    try driver.open()
    for _ in 0..<80 { try driver.step() }
    device.killProcess()
    let base = device.crashImage { _ in true }
    let expected = try replay(base.crashImage { _ in true }, smallOptions())
    var point = 0
    while true {
      point += 1
      let image = base.crashImage { _ in true }
      image.faults = [point: .error(5)]
      if (try? replay(image, smallOptions())) != nil, image.operations < point { break }
      image.faults = [:]
      let again = try replay(image, smallOptions())
      #expect(again.log == expected.log && again.report.last == expected.report.last, "error at \(point)")
    }
    #expect(point > 15)
  }
}
