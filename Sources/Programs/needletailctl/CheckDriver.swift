// The load generator for `check`. Concurrent clients take puts from one queue. Each has its own connection and one
// request in flight.

import Glibc
import NeedletailClient
import NeedletailSystem

enum CheckLoad {
  /// Evenly spaced puts for a fixed time. Clients that fall behind do not catch up with a burst.
  case rate(perSecond: Int, seconds: Int)
  case count(Int)
}

/// Sendable: the queue and the results are guarded by the monitor.
final class CheckDriver: @unchecked Sendable {
  private let options: GlobalOptions
  private let clients: Int
  private let interruption: Interruption
  private let monitor = Monitor()
  /// The number of puts that wait for a client, at most one per client.
  private var queued = 0
  private var isOver = false
  private var latencies: [Double] = []
  private var errors: [String: Int] = [:]

  init(_ options: GlobalOptions, clients: Int, _ interruption: Interruption) {
    self.options = options
    self.clients = clients
    self.interruption = interruption
  }

  func run(_ load: CheckLoad, prefix: [UInt8], keyBytes: Int, valueBytes: Int) throws(Failure) -> CheckReport {
    let started = Instant.now
    var threads: [Thread] = []
    for number in 0..<clients {
      do {
        threads.append(
          try Thread("client") { self.work(number, prefix, keyBytes: keyBytes, valueBytes: valueBytes) })
      } catch {
        end(threads)
        throw .message("\(error)")
      }
    }
    feed(load, started)
    end(threads)
    let seconds = Double((Instant.now - started).wholeNanoseconds) / 1e9
    return CheckReport(latencies: latencies, errors: errors, seconds: seconds)
  }

  private func end(_ threads: [Thread]) {
    monitor.locked {
      isOver = true
      monitor.signal()
    }
    for thread in threads { thread.join() }
  }

  private func feed(_ load: CheckLoad, _ started: Instant) {
    switch load {
    case .count(let count):
      for at in 0..<count where !interruption.hasCome {
        push()
        if at % (max(1, count / 100)) == 0 { printError("\r\(at) / \(count)", terminator: "") }
      }
      printError("\r\(count) / \(count)")
    case .rate(let rate, let seconds):
      let interval = Duration.nanoseconds(1_000_000_000 / rate)
      let end = started + .seconds(Int64(seconds))
      var due = started
      var shown = 0
      while true {
        let now = Instant.now
        guard now < end, !interruption.hasCome else { break }
        if now < due { usleep(UInt32(clamping: (due - now).wholeNanoseconds / 1_000 + 1)) }
        // A put that waited for space in the queue also delays the later ones.
        due = max(due + interval, now)
        push()
        let passed = Int((now - started).wholeNanoseconds / 1_000_000_000)
        if passed != shown {
          shown = passed
          printError("\r\(passed) / \(seconds) s", terminator: "")
        }
      }
      printError("\r\(seconds) / \(seconds) s")
    }
  }

  private func push() {
    monitor.locked {
      while queued >= clients { monitor.wait() }
      queued += 1
      monitor.signal()
    }
  }

  private func take() -> Bool {
    monitor.locked {
      while queued == 0, !isOver { monitor.wait() }
      guard queued > 0 else { return false }
      queued -= 1
      monitor.signal()
      return true
    }
  }

  private func work(_ number: Int, _ prefix: [UInt8], keyBytes: Int, valueBytes: Int) {
    let client = options.makeClient(number: number)
    var key = prefix + [UInt8](repeating: 0, count: keyBytes)
    let value = [UInt8](repeating: 0, count: valueBytes)
    while take() {
      withUnsafeBytes(of: UInt64.random(in: 0...UInt64.max)) { random in
        for (at, byte) in random.enumerated() { key[prefix.count + at] = byte }
      }
      let started = Instant.now
      var failure: String?
      do { _ = try client.put(PutRequest(key: key, value: value)) } catch { failure = error.description }
      let seconds = Double((Instant.now - started).wholeNanoseconds) / 1e9
      monitor.locked {
        if let failure { errors[failure, default: 0] += 1 } else { latencies.append(seconds) }
      }
    }
  }
}

struct CheckReport {
  let latencies: [Double]
  let errors: [String: Int]
  let seconds: Double

  private var rate: Double { Double(latencies.count) / seconds }
  private var slowest: Double { latencies.max() ?? 0 }
  private var deviation: Double {
    guard !latencies.isEmpty else { return 0 }
    let mean = latencies.reduce(0, +) / Double(latencies.count)
    return (latencies.reduce(0) { $0 + ($1 - mean) * ($1 - mean) } / Double(latencies.count)).squareRoot()
  }

  func showErrors() -> Bool {
    if errors.isEmpty { return true }
    StandardOutput.write("FAIL: too many errors\n")
    for (text, count) in errors.sorted(by: { $0.key < $1.key }) {
      StandardOutput.write("FAIL: ERROR(\(text)) -> \(count)\n")
    }
    return false
  }

  /// Prints the results for etcdctl's four criteria. Returns true if all are met.
  func show(rate wanted: Int) -> Bool {
    var passes = showErrors()
    let writes = Int(rate) + 1
    if rate / Double(wanted) <= 0.9 {
      StandardOutput.write("FAIL: Throughput too low: \(writes) writes/s\n")
      passes = false
    } else {
      StandardOutput.write("PASS: Throughput is \(writes) writes/s\n")
    }
    if slowest > 0.5 {
      StandardOutput.write("Slowest request took too long: \(CheckReport.fixed(slowest, 6))s\n")
      passes = false
    } else {
      StandardOutput.write("PASS: Slowest request took \(CheckReport.fixed(slowest, 6))s\n")
    }
    if deviation > 0.1 {
      StandardOutput.write("Stddev too high: \(CheckReport.fixed(deviation, 6))s\n")
      passes = false
    } else {
      StandardOutput.write("PASS: Stddev is \(CheckReport.fixed(deviation, 6))s\n")
    }
    StandardOutput.write(passes ? "PASS\n" : "FAIL\n")
    return passes
  }

  /// Formats like C's %.*f.
  static func fixed(_ value: Double, _ digits: Int) -> String {
    let scale = (0..<digits).reduce(1) { scale, _ in scale * 10 }
    let rounded = Int64((abs(value) * Double(scale)).rounded())
    let fraction = zeroPadded(rounded % Int64(scale), to: digits)
    return (value < 0 && rounded > 0 ? "-" : "") + "\(rounded / Int64(scale)).\(fraction)"
  }
}
