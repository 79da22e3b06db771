// The test names of RocksDB's and LevelDB's db_bench, as aliases for the equivalent tests of workload W.

enum DBBenchTest: String, CaseIterable {
  case fillseq, fillrandom, overwrite, fillsync, readrandom, multireadrandom, readmissing, readseq, seekrandom

  var name: String {
    switch self {
    case .fillseq: WriteTest.bulk.rawValue
    case .fillrandom: WriteTest.load.rawValue
    case .overwrite: WriteTest.ow1000.rawValue
    case .fillsync: WriteTest.commit1.rawValue
    case .readrandom: ReadTest.get.rawValue
    case .multireadrandom: ReadTest.multiget.rawValue
    case .readmissing: ReadTest.miss.rawValue
    case .readseq: ReadTest.full.rawValue
    case .seekrandom: ReadTest.scan100.rawValue
    }
  }

  private var remark: String {
    switch self {
    case .fillseq: ", sorted into an empty store"
    case .fillrandom, .overwrite: ", 1,000 per batch"
    case .fillsync: ", each synced"
    case .multireadrandom: ", 16 keys at a time"
    case .seekrandom: ", with 100 nexts"
    default: ""
    }
  }

  /// For the command's help.
  static var summary: String { allCases.map { "\($0) is \($0.name)\($0.remark)" }.joined(separator: "; ") }
}
