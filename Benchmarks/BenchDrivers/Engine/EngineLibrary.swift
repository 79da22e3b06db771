// The shared libraries of LMDB, RocksDB and the C API. They are loaded on first use, so the benchmark builds and starts
// without them.
import CLMDB
import CRocksDB
import Foundation

struct EngineLibrary {
  static let lmdb = EngineLibrary("LMDB", files: ["liblmdb.so.0", "liblmdb.so"], package: "liblmdb0") {
    nt_lmdb_bind($0)
  }
  /// RocksDB's soname changes with every minor release, so only the development package has a stable file name.
  static let rocksDB = EngineLibrary("RocksDB", files: ["librocksdb.so"], package: "librocksdb-dev") {
    UncaughtException.install(in: $0)
    return nt_rocksdb_bind($0)
  }
  static let needletail = EngineLibrary(
    "libneedletail", files: ["libneedletail.so.0"], package: "it with `make lib install-lib`", bind: CFunctions.bind)

  /// Why the library is unusable, with the remedy. Nil if it is loaded.
  let problem: String?
  private(set) var version: String?

  private init(
    _ name: String, files: [String], package: String, bind: (UnsafeMutableRawPointer) -> UnsafePointer<CChar>?
  ) {
    for file in files {
      guard let handle = dlopen(file, RTLD_NOW) else { continue }
      problem = bind(handle).map { "\(file) has no function \(String(cString: $0)); install a newer \(name)" }
      version = dlsym(handle, "nt_abi_version") == nil ? Self.version(handle) : nil
      return
    }
    let reason = dlerror().map { String(cString: $0) } ?? "not found"
    problem = "cannot load \(name) (\(reason)); install \(package), or add its directory to LD_LIBRARY_PATH"
  }

  private static func version(_ handle: UnsafeMutableRawPointer) -> String? {
    typealias Version = @convention(c) (UnsafeRawPointer?, UnsafeRawPointer?, UnsafeRawPointer?) -> UnsafePointer<CChar>
    // RocksDB's C interface reports no version, but the name of its file has one.
    let text =
      dlsym(handle, "mdb_version").map { String(cString: unsafeBitCast($0, to: Version.self)(nil, nil, nil)) }
      ?? (try? String(contentsOfFile: "/proc/self/maps", encoding: .utf8))?.split(separator: "/").first {
        $0.hasPrefix("librocksdb.so.")
      }.map(String.init)
    return text?.firstMatch(of: /[0-9]+\.[0-9]+\.[0-9]+/).map { String($0.output) }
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
    case .c: .needletail
    case .backend, .hash: nil
    }
  }
}

extension [Setup<EngineName>] {
  /// For engines that the user did not name: drops those without a library, and reports each on standard error.
  package func withoutMissingEngines() -> Self {
    filter { setup in
      guard let problem = setup.base.library?.problem else { return true }
      FileHandle.standardError.write(Data("skipping engine \(setup.label): \(problem)\n".utf8))
      return false
    }
  }

  /// The library versions, for the header line.
  package var programs: JSONLine {
    var programs = JSONLine()
    for setup in self {
      var library = JSONLine()
      guard let version = setup.base.library?.version else { continue }
      library.add("version", version)
      programs.add(setup.label, library)
    }
    return programs
  }

  /// For engines that the user named: fails before anything is measured.
  package func requireLibraries() throws {
    for setup in self { try setup.base.library?.require() }
  }
}
