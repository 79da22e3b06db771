// The shared libraries of LMDB and RocksDB. They are loaded on first use, so the benchmarks build and start without them.
import CLMDB
import CRocksDB
import Foundation

struct EngineLibrary {
  static let lmdb = EngineLibrary("LMDB", files: ["liblmdb.so.0", "liblmdb.so"], package: "liblmdb0") {
    nt_lmdb_bind($0)
  }
  /// RocksDB's soname changes with every minor release, so only the development package has a stable file name.
  static let rocksDB = EngineLibrary("RocksDB", files: ["librocksdb.so"], package: "librocksdb-dev") {
    nt_rocksdb_bind($0)
  }

  /// Why the library is unusable, with the remedy. Nil if it is loaded.
  let problem: String?

  private init(
    _ name: String, files: [String], package: String, bind: (UnsafeMutableRawPointer) -> UnsafePointer<CChar>?
  ) {
    for file in files {
      guard let handle = dlopen(file, RTLD_NOW) else { continue }
      problem = bind(handle).map { "\(file) has no function \(String(cString: $0)); install a newer \(name)" }
      return
    }
    let reason = dlerror().map { String(cString: $0) } ?? "not found"
    problem = "cannot load \(name) (\(reason)); install \(package), or add its directory to LD_LIBRARY_PATH"
  }

  /// Must succeed before any function of the library is called.
  func require() throws {
    if let problem { throw BenchError(problem) }
  }
}

extension EngineName {
  var library: EngineLibrary? {
    switch self {
    case .lmdb, .lmdbWriteMap: .lmdb
    case .rocksdb: .rocksDB
    case .backend, .hash: nil
    }
  }
}

extension [Setup<EngineName>] {
  /// For engines that the user did not name: drops those without a library, and reports each on standard error.
  func withoutMissingEngines() -> Self {
    filter { setup in
      guard let problem = setup.base.library?.problem else { return true }
      FileHandle.standardError.write(Data("skipping engine \(setup.label): \(problem)\n".utf8))
      return false
    }
  }

  /// For engines that the user named: fails before anything is measured.
  func requireLibraries() throws {
    for setup in self { try setup.base.library?.require() }
  }
}
