// swift-tools-version: 6.3
import PackageDescription

/// Non-escapable views, such as `RawSpan` and `ReadTransaction`, need lifetime annotations.
let settings: [SwiftSetting] = [.enableExperimentalFeature("Lifetimes")]

/// A Swift module in `directory`. Its own directory is `folder`, or has its name without the prefix "Needletail".
func module(
  _ name: String, in directory: String = "Sources", folder: String? = nil, dependencies: [Target.Dependency] = [],
  exclude: [String] = [], plugins: [Target.PluginUsage]? = nil
) -> Target {
  let prefix = "Needletail"
  let path = "\(directory)/\(folder ?? String(name.dropFirst(name.hasPrefix(prefix) ? prefix.count : 0)))"
  return .target(
    name: name, dependencies: dependencies, path: path, exclude: exclude, swiftSettings: settings, plugins: plugins)
}

/// A binary in `directory`. Its own directory has its name.
func executable(_ name: String, in directory: String = "Sources/Programs", dependencies: [Target.Dependency]) -> Target
{
  .executableTarget(name: name, dependencies: dependencies, path: "\(directory)/\(name)", swiftSettings: settings)
}

/// The test target in that directory of `Tests/Unit`. `RPC/Client` has the target `ClientTests`.
func tests(_ directory: String, dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
  .testTarget(
    name: "\(directory.split(separator: "/").last!)Tests", dependencies: dependencies, path: "Tests/Unit/\(directory)",
    exclude: exclude, swiftSettings: settings)
}

/// A dependency of the binaries, which the libraries do not need. With `traits: []`, SwiftPM does not fetch it.
func external(_ name: String, _ package: String) -> Target.Dependency {
  .product(name: name, package: package, condition: .when(traits: ["Programs"]))
}

/// Imports go downwards only. docs/internals/architecture.md lists the folders in that order.
let package = Package(
  name: "needletail",
  products: [
    .library(name: "NeedletailBackend", targets: ["NeedletailBackend"]),
    .library(name: "NeedletailTables", targets: ["NeedletailTables"]),
    .library(name: "NeedletailSnapshot", targets: ["NeedletailSnapshot"]),
    .library(name: "NeedletailClient", targets: ["NeedletailClient"]),
    .library(name: "NeedletailLocal", targets: ["NeedletailLocal"]),
    .library(name: "NeedletailC", type: .static, targets: ["NeedletailC"]),
    .executable(name: "needletail", targets: ["needletail"]),
    .executable(name: "needletailctl", targets: ["needletailctl"]),
    .executable(name: "needletail-bench", targets: ["needletail-bench"]),
    .executable(name: "needletail-sim", targets: ["needletail-sim"]),
  ],
  traits: [
    .default(enabledTraits: ["Programs"]),
    .trait(
      name: "Programs",
      description:
        "The programs, and the packages that only they need. A program that uses the libraries can do without."),
    .trait(name: "Mutants", description: "Bugs to switch on, for tests of the tests. Never for use."),
  ],
  dependencies: [
    .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
    .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
    .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
  ],
  targets: [
    // C shims, mostly headers.
    .target(name: "CNeedletail", path: "Sources/Support/Shims/CNeedletail"),
    // Overrides the detected CPU features, to measure their effect.
    .target(name: "CProcessor", path: "Sources/Support/Shims/CProcessor"),
    // The process's command-line arguments.
    .target(name: "CArguments", path: "Sources/Support/Shims/CArguments"),
    // Child processes that end with their parent.
    .target(name: "CChildren", path: "Sources/Support/Shims/CChildren"),
    // DNS queries that getaddrinfo does not offer.
    .systemLibrary(name: "CNames", path: "Sources/Support/Shims/CNames"),
    // `make deps` installs these. With `pkgConfig`, a user of one library would be warned about the others' packages.
    .systemLibrary(name: "CUring", path: "Sources/Support/Shims/CUring"),
    .systemLibrary(name: "CYAML", path: "Sources/Support/Shims/CYAML"),
    .systemLibrary(name: "CZstd", path: "Sources/Support/Shims/CZstd"),
    .systemLibrary(name: "CNghttp2", path: "Sources/Support/Shims/CNghttp2"),
    .systemLibrary(name: "CZlib", path: "Sources/Support/Shims/CZlib"),
    .systemLibrary(name: "COpenSSL", path: "Sources/Support/Shims/COpenSSL"),
    .systemLibrary(name: "CTLS", path: "Sources/Support/Shims/CTLS"),
    .systemLibrary(name: "CXCrypt", path: "Sources/Support/Shims/CXCrypt"),

    // Threads, clocks, the output buffer, text, files and sockets.
    module("NeedletailSystem", in: "Sources/Support", dependencies: ["CNeedletail"]),

    // TLS over memory buffers, for the server's transport and for clients.
    module("NeedletailTLS", in: "Sources/RPC", dependencies: ["CTLS", "NeedletailSystem"]),

    // YAML parsing, for the server's configuration file and the benchmark's matrix files.
    module("NeedletailYAML", in: "Sources/Support", dependencies: ["CYAML"]),

    // The engine's descent from a root to a record.
    .target(name: "CDescent", path: "Sources/Backend/CDescent"),
    // The storage engine and the WAL do not depend on each other.
    module("NeedletailBackend", dependencies: ["CDescent", "CNeedletail", "NeedletailSystem"], exclude: ["CDescent"]),
    module("NeedletailWAL", dependencies: ["CNeedletail", "CUring", "NeedletailSystem"]),

    // Typed tables. The module is separate so that the engine needs no Foundation.
    module(
      "NeedletailTables", in: "Sources/Embedding",
      dependencies: ["CNeedletail", "NeedletailBackend", "NeedletailSystem"]),

    // Local reads: other processes read a replica's store.
    module("NeedletailLocal", in: "Sources/Embedding", dependencies: ["NeedletailBackend", "NeedletailSystem"]),

    // The C API: include/needletail.h as a module, and its implementation. packaging/lib links the shared library.
    .systemLibrary(name: "CNeedletailAPI", path: "Sources/Support/Shims/CNeedletailAPI"),
    module(
      "NeedletailC", in: "Sources/Embedding",
      dependencies: ["CNeedletailAPI", "NeedletailBackend", "NeedletailLocal", "NeedletailSystem"]),

    // Snapshot files. The module is separate so that embedding the engine needs neither zstd nor OpenSSL.
    module(
      "NeedletailSnapshot", in: "Sources/Embedding",
      dependencies: ["CNeedletail", "COpenSSL", "CZstd", "NeedletailBackend", "NeedletailSystem"]),

    // Name resolution: SRV records, addresses and reverse names.
    module("NeedletailNames", in: "Sources/Support", dependencies: ["CNames", "NeedletailSystem"]),

    // Reads and writes etcd's bbolt files.
    module("NeedletailBolt", in: "Sources/Programs/Formats", dependencies: ["NeedletailSystem"]),

    // Key-value pairs as text: LMDB's dumps and JSON lines.
    module(
      "NeedletailDumps", in: "Sources/Programs/Formats", dependencies: ["NeedletailMessages", "NeedletailSystem"]),

    // Simulated hardware, for tests only.
    module(
      "NeedletailSimulator", in: "Tests/Simulation",
      dependencies: ["NeedletailBackend", "NeedletailSystem", "NeedletailWAL"]),

    // Consensus: a state machine without dependencies, and the runner of etcd-raft's test scripts.
    module("NeedletailRaft"),
    module("NeedletailRaftScript", in: "Tests/Simulation", dependencies: ["NeedletailRaft", "NeedletailSystem"]),
    // Checks recorded histories for linearizability.
    module("NeedletailChecker", in: "Tests/Simulation", dependencies: ["NeedletailSystem"]),

    // Runs clusters of the production code with simulated disks, network and clocks.
    module(
      "NeedletailClusterSimulator", in: "Tests/Simulation",
      dependencies: [
        "NeedletailBackend", "NeedletailSystem", "NeedletailChecker", "NeedletailClient", "NeedletailMVCC",
        "NeedletailMessages", "NeedletailRaft", "NeedletailMember", "NeedletailServices", "NeedletailSimulator",
        "NeedletailWAL", external("Logging", "swift-log"),
      ]),

    executable(
      "needletail-sim", in: "Tests/Simulation",
      dependencies: [
        "NeedletailChecker", "NeedletailClusterSimulator", "NeedletailRaftScript", "NeedletailSimulator",
        "NeedletailSystem", external("ArgumentParser", "swift-argument-parser"),
      ]),

    // Revisions, history, ranges and transactions.
    module(
      "NeedletailMVCC", dependencies: ["CNeedletail", "NeedletailBackend", "NeedletailSystem", "NeedletailMessages"]),
    // The messages, frames and status codes that clients and servers share.
    module("NeedletailMessages", in: "Sources/RPC", dependencies: ["NeedletailSystem"]),
    // Reactors, connections and HTTP.
    module(
      "NeedletailTransport", in: "Sources/RPC",
      dependencies: [
        "CNeedletail", "CNghttp2", "COpenSSL", "CUring", "CZlib", "NeedletailSystem", "NeedletailMessages",
        "NeedletailTLS",
      ]),
    // One member's policy, state machine and data directory. The server's threads drive it, and so does the simulator.
    module(
      "NeedletailMember", in: "Sources/Server",
      dependencies: [
        "CNeedletail", "COpenSSL", "NeedletailBackend", "NeedletailSystem", "NeedletailMVCC", "NeedletailMessages",
        "NeedletailRaft", "NeedletailSnapshot", "NeedletailWAL",
      ]),
    // Request handlers, independent of sockets and protocols.
    module(
      "NeedletailServices", in: "Sources/Server",
      dependencies: [
        "COpenSSL", "CXCrypt", "NeedletailBackend", "NeedletailSystem", "NeedletailMVCC", "NeedletailMessages",
        "NeedletailMember", "NeedletailSnapshot", external("Logging", "swift-log"),
      ]),
    // The client protocols.
    module(
      "NeedletailFrontend", in: "Sources/Server",
      dependencies: [
        "CNeedletail", "NeedletailBackend", "NeedletailMVCC", "NeedletailMessages", "NeedletailMember",
        "NeedletailServices", "NeedletailSystem", "NeedletailTransport", external("Logging", "swift-log"),
      ]),
    // Assembles a member or a replica.
    module(
      "NeedletailServer", in: "Sources/Server", folder: "Node",
      dependencies: [
        "CNeedletail", "NeedletailBackend", "NeedletailClient", "NeedletailFrontend", "NeedletailGRPCClient",
        "NeedletailMVCC", "NeedletailMessages", "NeedletailMember", "NeedletailNames", "NeedletailRaft",
        "NeedletailServices", "NeedletailSnapshot", "NeedletailTLS", "NeedletailSystem", "NeedletailTransport",
        "NeedletailWAL", external("Logging", "swift-log"),
      ]),
    // The Swift client.
    module(
      "NeedletailClient", in: "Sources/RPC",
      dependencies: ["NeedletailMessages", "NeedletailTLS", "NeedletailSystem"]),
    // gRPC for needletailctl and replicas. It is separate so that the client library does not need nghttp2.
    module(
      "NeedletailGRPCClient", in: "Sources/RPC", dependencies: ["CNghttp2", "NeedletailClient", "NeedletailMessages"]),

    // Restores snapshots, and converts them from and to etcd's format.
    module(
      "NeedletailSnapshotTools", in: "Sources/Programs/Formats",
      dependencies: [
        "CNeedletail", "NeedletailBackend", "NeedletailBolt", "NeedletailSystem", "NeedletailMVCC", "NeedletailMember",
        "NeedletailMessages", "NeedletailSnapshot",
      ]),

    // `needletail db`, `wal` and `cluster`.
    module(
      "NeedletailSubcommands", in: "Sources/Programs",
      dependencies: [
        "NeedletailBackend", "NeedletailSystem", "NeedletailDumps", "NeedletailLocal", "NeedletailMVCC",
        "NeedletailMember", "NeedletailMessages", "NeedletailSnapshot", "NeedletailWAL",
      ]),

    // The commit of the build. A module of its own, so that a new commit recompiles nothing else.
    .plugin(name: "EmbedCommit", capability: .buildTool(), path: "Plugins/EmbedCommit", exclude: ["generate"]),
    module("NeedletailCommit", in: "Sources/Support", plugins: ["EmbedCommit"]),

    // The binaries.
    executable(
      "needletail",
      dependencies: [
        "CArguments", "CNeedletail", "CProcessor", "NeedletailBackend", "NeedletailCommit",
        "NeedletailFrontend", "NeedletailMVCC", "NeedletailMessages", "NeedletailNames", "NeedletailMember",
        "NeedletailServer",
        "NeedletailServices", "NeedletailSnapshot", "NeedletailSubcommands", "NeedletailTLS", "NeedletailSystem",
        "NeedletailTransport", "NeedletailYAML", external("Logging", "swift-log"),
      ]),
    executable(
      "needletailctl",
      dependencies: [
        "CArguments", "CChildren", "NeedletailClient", "NeedletailDumps", "NeedletailGRPCClient", "NeedletailMessages",
        "NeedletailMVCC", "NeedletailNames", "NeedletailMember", "NeedletailSnapshot", "NeedletailSnapshotTools",
        "NeedletailTLS",
        "NeedletailSystem",
      ]),

    // What `make build` builds. SwiftPM accepts only one product or target at a time.
    module("Shipped", in: "Sources/Programs", dependencies: ["needletail", "needletailctl"]),

    // The benchmarks. They load LMDB and RocksDB at run time, so the build needs neither.
    .target(name: "CLMDB", path: "Benchmarks/CLMDB"),
    .target(name: "CRocksDB", path: "Benchmarks/CRocksDB"),
    .target(
      name: "BenchDrivers",
      dependencies: [
        "CLMDB", "CRocksDB", "CNeedletail", "CNeedletailAPI", "CNghttp2", "CProcessor", "CZlib", "NeedletailBackend",
        "NeedletailSystem", "NeedletailC", "NeedletailDumps", "NeedletailLocal", "NeedletailMVCC", "NeedletailMember",
        "NeedletailMessages", "NeedletailSnapshot", "NeedletailSnapshotTools", "NeedletailCommit", "NeedletailTLS",
        "NeedletailTransport", external("Histogram", "hdrhistogram-swift"),
      ],
      path: "Benchmarks/BenchDrivers",
      // The engines' transaction types are noncopyable and non-escapable.
      swiftSettings: settings + [.enableExperimentalFeature("SuppressedAssociatedTypes")]),
    .target(
      name: "BenchReports",
      dependencies: ["BenchDrivers", "CZlib", "NeedletailSystem", external("ArgumentParser", "swift-argument-parser")],
      path: "Benchmarks/BenchReports",
      // Embedded, so that a copy of the binary needs no other files.
      resources: [.embedInCode("Page/Resources/page.css"), .embedInCode("Page/Resources/page.js")],
      swiftSettings: settings),
    executable(
      "needletail-bench", in: "Benchmarks",
      dependencies: [
        "BenchDrivers", "BenchReports", "CArguments", "NeedletailCommit", "NeedletailSystem", "NeedletailYAML",
        external("ArgumentParser", "swift-argument-parser"),
      ]),
    executable("swift-client-bench", in: "Benchmarks", dependencies: ["NeedletailClient"]),

    // The unit tests, in the folders of `Sources`, and their shared helpers.
    .target(
      name: "TestSupport", dependencies: ["CUring", "NeedletailSystem", "NeedletailTransport"],
      path: "Tests/Unit/Support/TestSupport",
      exclude: ["certificates.sh"],
      swiftSettings: settings),
    tests("Support/System", dependencies: ["CNeedletail", "NeedletailSystem", "TestSupport"]),
    tests(
      "Backend",
      dependencies: [
        "CDescent", "CNeedletail", "NeedletailBackend", "NeedletailSimulator", "NeedletailSystem", "TestSupport",
      ]),
    tests(
      "Embedding/Tables", dependencies: ["NeedletailBackend", "NeedletailDumps", "NeedletailTables", "TestSupport"],
      exclude: ["keys.json"]),
    tests(
      "Embedding/Snapshot",
      dependencies: ["NeedletailSnapshot", "NeedletailBackend", "NeedletailSystem", "TestSupport"]),
    tests("Programs/Bolt", dependencies: ["NeedletailBolt", "TestSupport"]),
    tests("Raft", dependencies: ["NeedletailRaft", "TestSupport"]),
    tests("Simulation/Conformance", dependencies: ["NeedletailRaftScript", "TestSupport"], exclude: ["vectors"]),
    tests("WAL", dependencies: ["NeedletailWAL", "NeedletailSimulator", "TestSupport"]),
    tests(
      "MVCC",
      dependencies: [
        "NeedletailMVCC", "NeedletailBackend", "NeedletailSystem", "NeedletailMessages", "NeedletailSimulator",
        "TestSupport",
      ], exclude: ["README.md"]),
    tests(
      "Embedding/Local",
      dependencies: [
        "NeedletailBackend", "NeedletailSystem", "NeedletailLocal", "NeedletailMVCC", "NeedletailMember", "TestSupport",
      ]),
    tests("RPC/TLS", dependencies: ["NeedletailSystem", "NeedletailTLS", "TestSupport"]),
    tests(
      "RPC/Transport",
      dependencies: [
        "CNeedletail", "CNghttp2", "NeedletailSystem", "NeedletailTLS", "NeedletailTransport", "TestSupport",
      ]),
    tests(
      "RPC/Client",
      dependencies: [
        "NeedletailClient", "NeedletailMessages", "NeedletailTLS", "NeedletailTransport", "FakeServer", "TestSupport",
      ]),
    tests(
      "Programs/needletailctl",
      dependencies: [
        "needletailctl", "NeedletailClient", "NeedletailDumps", "NeedletailNames", "NeedletailSystem",
        "NeedletailTransport", "NeedletailSnapshot", "FakeServer", "TestSupport",
      ]),
    tests(
      "Benchmarks/Bench",
      dependencies: [
        "BenchDrivers", "BenchReports", "CNeedletail", "needletail-bench", "NeedletailSystem", "TestSupport",
      ]),
    tests(
      "Programs/needletail",
      dependencies: [
        "needletail", "NeedletailBackend", "NeedletailDumps", "NeedletailFrontend", "NeedletailLocal", "NeedletailMVCC",
        "NeedletailMember", "NeedletailMessages", "NeedletailServer", "NeedletailServices", "NeedletailSubcommands",
        "NeedletailTransport", "TestSupport",
      ]),
    module("FakeServer", in: "Tests/Unit/RPC", dependencies: ["NeedletailClient", "NeedletailTransport"]),
    tests(
      "Simulation/ClusterSimulator",
      dependencies: [
        "NeedletailClient", "NeedletailClusterSimulator", "NeedletailMVCC", "NeedletailMessages", "NeedletailRaft",
        "NeedletailMember", "NeedletailServices", "NeedletailSimulator", "NeedletailWAL", "TestSupport",
      ]),
    tests("Simulation/Checker", dependencies: ["NeedletailChecker", "TestSupport"]),
    tests(
      "Server",
      dependencies: [
        "CNeedletail", "CNghttp2", "NeedletailBackend", "NeedletailSystem", "NeedletailClient", "NeedletailFrontend",
        "NeedletailMVCC", "NeedletailMessages", "NeedletailRaft", "NeedletailMember", "NeedletailServer",
        "NeedletailServices", "NeedletailSnapshot", "NeedletailSnapshotTools", "NeedletailTLS", "NeedletailTransport",
        "NeedletailWAL", "TestSupport", external("Logging", "swift-log"),
      ]),
  ],
  swiftLanguageModes: [.v6]
)
