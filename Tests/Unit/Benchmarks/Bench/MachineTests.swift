// What the benchmark reads from /proc and /sys, for machines other than this one.
import Testing

@testable import BenchDrivers

struct MachineTests {
  private func pinning(cpus: Int, threads: Int, core: (Int) -> Int?) -> String? {
    Pinning(clientThreads: threads, processors: Array(0..<cpus)) { core($0).map { "core \($0)" } }?.description
  }

  @Test func cpuPinningPutsTheClientAndTheServersOnDifferentCores() {
    #expect(pinning(cpus: 8, threads: 1) { $0 % 4 } == "servers on 0,1,2,4,5,6, client on 3,7")
    #expect(pinning(cpus: 8, threads: 1) { $0 / 2 } == "servers on 0,1,2,3,4,5, client on 6,7")
    #expect(pinning(cpus: 8, threads: 3) { $0 % 4 } == "servers on 0,1,4,5, client on 2,3,6,7")
  }

  @Test func cpuPinningLeavesTheServersAtLeastHalfOfTheCores() {
    #expect(pinning(cpus: 6, threads: 9) { $0 % 3 } == "servers on 0,1,3,4, client on 2,5")
    #expect(pinning(cpus: 4, threads: 9) { _ in nil } == "servers on 0,1, client on 2,3")
  }

  @Test func cpuPinningSplitsASingleCoresHyperthreadsBetweenClientAndServers() {
    #expect(pinning(cpus: 2, threads: 1) { _ in 0 } == "servers on 0, client on 1")
    #expect(pinning(cpus: 1, threads: 1) { _ in 0 } == nil)
  }

  @Test func cpuAccountingRecognizesAKernelThreadByTheFlagsInProcPidStat() {
    #expect(CPUTime.isKernelThread(stat: "41 (kworker/u8:2-flush-254:0) I 2 0 0 0 -1 69238880 0 0 0"))
    #expect(!CPUTime.isKernelThread(stat: "90 (sleep) Z 1 90 90 0 -1 4227084 0 0 0"))
    #expect(!CPUTime.isKernelThread(stat: "91 (a) b c) S 1 91 91 2097152 -1 4194560 0 0 0"))
    #expect(!CPUTime.isKernelThread(stat: "92 (short) S"))
  }

  @Test func hugePageUsageCountsOnlyDataDirectoryFilesAndDoesNotCountTheirWritableMappingsAgain() {
    let mappings = [
      ("r--s", "/my data/a/tree", 4096), ("r--s", "/my data/a/tree", 2048), ("rw-s", "/my data/a/tree", 2048),
      ("r--s", "/my data/ab/tree", 8192), ("r-xp", "/usr/bin/program", 65536),
    ]
    let maps = mappings.map { "7f00-7f40 \($0) 00000000 fe:00 12    \($1)\nRss:  99999 kB\nFilePmdMapped:  \($2) kB\n" }
    #expect(Footprint.hugePageBytes(in: maps.joined(), below: "/my data/a") == 6 << 20)
    #expect(Footprint.hugePageBytes(in: maps.joined(), below: "") == 14 << 20)
  }
}
