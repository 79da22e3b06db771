// The memory of a server's processes and the bytes written to its disk, during one measurement.
import Glibc

package final class ResourceMonitor {
  package struct Sample {
    package var resident_bytes: Int
    /// Written during the interval, or the whole measurement. Nil without a device.
    package var disk_bytes: Int?
  }

  private let processes: [Int32]
  private let sizes: [CounterFile]
  private let device: Device?
  private let writtenBefore: Int?
  /// One for each interval.
  package private(set) var samples: [Sample] = []

  init(processes: [Int32], device: Device?) {
    (self.processes, self.device, writtenBefore) = (processes, device, device?.writtenBytes)
    sizes = processes.compactMap { CounterFile("/proc/\($0)/statm") }
    for process in processes { Footprint.resetPeak(of: process) }
  }

  /// Sleeps between the samples. `start` is the monotonic time at which the first interval began.
  func sample(_ count: Int, start: UInt64, interval: UInt64) {
    var before = writtenBefore
    for number in 1...max(1, count) {
      sleep(until: start + UInt64(number) * interval)
      let written = device?.writtenBytes
      let pages = sizes.reduce(0) { $0 + ($1[1] ?? 0) }
      samples.append(Sample(resident_bytes: pages * Int(getpagesize()), disk_bytes: Self.difference(written, before)))
      before = written
    }
  }

  /// The peak memory, and all bytes written so far. A killed member's memory counts only through the samples.
  package var total: Sample {
    let peak = processes.reduce(0) { $0 + Footprint(of: $1).peak }
    return Sample(
      resident_bytes: max(peak, samples.map(\.resident_bytes).max() ?? 0),
      disk_bytes: Self.difference(device?.writtenBytes, writtenBefore))
  }

  private static func difference(_ now: Int?, _ before: Int?) -> Int? { now.flatMap { now in before.map { now - $0 } } }
}
