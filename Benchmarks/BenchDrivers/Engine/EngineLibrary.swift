// The shared libraries of LMDB and RocksDB. They are loaded on first use, so the benchmark builds and starts without
// them.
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

  /// Why the library is unusable, with the remedy. Nil if it is loaded.
  let problem: String?
  private(set) var version: String?

  private init(
    _ name: String, files: [String], package: String, bind: (UnsafeMutableRawPointer) -> UnsafePointer<CChar>?
  ) {
    for file in files {
      guard let handle = dlopen(file, RTLD_NOW) else { continue }
      problem = bind(handle).map { "\(file) has no function \(String(cString: $0)); install a newer \(name)" }
      version = Self.version(handle)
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
    case .backend, .c, .compressed, .hash: nil
    }
  }

  /// Whether a configuration's `program` can name a libneedletail.so.
  package var usesCAPI: Bool { self == .c || self == .compressed }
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
      if let version = setup.base.library?.version {
        library.add("version", version)
      } else if setup.base.usesCAPI, contains(where: { $0.program != nil }) {
        library.add("sha256", (setup.program ?? Binary.own?.path).flatMap(Machine.sha256) ?? "unknown")
      } else {
        continue
      }
      programs.add(setup.label, library)
    }
    return programs
  }

  /// Also runs each configuration of Needletail with an older library, if there is one. `backend` is measured as `c`,
  /// because a library has only the C API. Fails if a configuration's own library is unusable.
  package func adding(against library: String?) throws -> Self {
    for setup in self where setup.program != nil {
      guard try CFunctions(library: setup.program).isVersion8OrLater || setup.base == .c else {
        throw BenchError("the library of '\(setup.label)' has no compressed trees: they need version 0.8")
      }
    }
    guard let library else { return self }
    let hasCompressedTrees = try CFunctions(library: library).isVersion8OrLater
    var all: Self = []
    for var setup in self {
      if setup.base == .backend, setup.words.isEmpty {
        if contains(where: { $0.base == .c && $0.program == nil }) { continue }
        setup = setup.renamed(setup.label.replacing(/^backend\b/, with: "c"))
        setup.base = .c
      }
      all.append(setup)
      guard setup.program == nil, setup.base == .c || setup.base == .compressed && hasCompressedTrees else { continue }
      setup.program = library
      all.append(setup.renamed(setup.label + " before"))
    }
    guard all.contains(where: { $0.program == library }) else {
      throw BenchError(
        "--against needs the engine c, backend without options, or compressed with a library of 0.8 or later")
    }
    return all
  }

  /// For engines that the user named: fails before anything is measured.
  package func requireLibraries() throws {
    for setup in self { try setup.base.library?.require() }
  }
}
