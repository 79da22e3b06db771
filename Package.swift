// swift-tools-version: 6.3
import PackageDescription

/// Borrowed views (`RawSpan`, `ReadTransaction`) that the compiler won't let escape need lifetime annotations.
let settings: [SwiftSetting] = [.enableExperimentalFeature("Lifetimes")]

/// What the programs need and the libraries don't: with `traits: []` nobody fetches these packages.
func program(_ name: String, _ package: String) -> Target.Dependency {
  .product(name: name, package: package, condition: .when(traits: ["Programs"]))
}

/// Imports go downwards only; docs/internals/architecture.md draws the picture.
let package = Package(
  name: "needletail",
  products: [
    .library(name: "NeedletailBackend", targets: ["NeedletailBackend"]),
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
    .target(name: "CNeedletail", path: "Sources/Shims/CNeedletail"),
    // What a process believes of its processor, to measure what that is worth.
    .target(name: "CProcessor", path: "Sources/Shims/CProcessor"),
    // What main gets.
    .target(name: "CArguments", path: "Sources/Shims/CArguments"),
    // What the domain name system says besides addresses.
    .target(name: "CNames", path: "Sources/Shims/CNames"),
    // Without pkg-config, which would warn of those that are missing whoever uses but one library: `make deps` installs them.
    .systemLibrary(name: "CUring", path: "Sources/Shims/CUring"),
    .systemLibrary(name: "CYAML", path: "Sources/Shims/CYAML"),
    .systemLibrary(name: "CZstd", path: "Sources/Shims/CZstd"),
    .systemLibrary(name: "CNghttp2", path: "Sources/Shims/CNghttp2"),
    .systemLibrary(name: "CZlib", path: "Sources/Shims/CZlib"),
    .systemLibrary(name: "COpenSSL", path: "Sources/Shims/COpenSSL"),
    .systemLibrary(name: "CTLS", path: "Sources/Shims/CTLS"),
    .systemLibrary(name: "CXCrypt", path: "Sources/Shims/CXCrypt"),

    // Threads, locks, the clock, and the way of messages from any thread to one.
    .target(name: "NeedletailThreads", dependencies: ["CNeedletail"], path: "Sources/Threads", swiftSettings: settings),

    // The buffer that answers are written into: storage fills it, the wire sends it.
    .target(name: "NeedletailBytes", path: "Sources/Bytes", swiftSettings: settings),

    // TLS between bytes in memory, for the server's transport and for clients.
    .target(
      name: "NeedletailTLS", dependencies: ["CTLS", "NeedletailBytes", "NeedletailThreads"], path: "Sources/TLS",
      swiftSettings: settings),

    // YAML as plain values: the server's configuration file, and what a benchmark compares.
    .target(name: "NeedletailYAML", dependencies: ["CYAML"], path: "Sources/YAML", swiftSettings: settings),

    // The engine and the log know nothing of each other.
    .target(
      name: "NeedletailBackend", dependencies: ["CNeedletail", "NeedletailThreads"], path: "Sources/Backend",
      swiftSettings: settings),
    .target(
      name: "NeedletailWAL", dependencies: ["CNeedletail", "CUring", "NeedletailThreads"], path: "Sources/WAL",
      swiftSettings: settings),

    // Reading a replica's store from other processes.
    .target(
      name: "NeedletailLocal", dependencies: ["NeedletailBackend", "NeedletailThreads"], path: "Sources/Local",
      swiftSettings: settings),

    // The C API: include/needletail.h as a module, and its implementation. packaging/lib links the shared library.
    .systemLibrary(name: "CNeedletailAPI", path: "Sources/Shims/CNeedletailAPI"),
    .target(
      name: "NeedletailC",
      dependencies: ["CNeedletailAPI", "NeedletailBackend", "NeedletailLocal", "NeedletailThreads"],
      path: "Sources/C", swiftSettings: settings),

    // Copies of whole databases. Apart, so that embedding the engine needs neither zstd nor OpenSSL.
    .target(
      name: "NeedletailSnapshot", dependencies: ["CNeedletail", "COpenSSL", "CZstd", "NeedletailBackend"],
      path: "Sources/Snapshot", swiftSettings: settings),

    // Name resolution: SRV records, addresses and reverse names.
    .target(name: "NeedletailNames", dependencies: ["CNames"], path: "Sources/Names", swiftSettings: settings),

    // Files of bbolt, which etcd keeps its data in.
    .target(name: "NeedletailBolt", path: "Sources/Bolt", swiftSettings: settings),

    // Key-value pairs as text: LMDB's dumps and JSON lines.
    .target(
      name: "NeedletailDumps", dependencies: ["NeedletailMessages"], path: "Sources/Dumps", swiftSettings: settings),

    // Simulated hardware: for tests only.
    .target(
      name: "NeedletailSimulator", dependencies: ["NeedletailBackend", "NeedletailThreads", "NeedletailWAL"],
      path: "Sources/Verification/Simulator",
      swiftSettings: settings),

    // Consensus: a state machine that imports nothing, and the rig that replays published scripts against it.
    .target(name: "NeedletailRaft", path: "Sources/Raft", swiftSettings: settings),
    .target(
      name: "NeedletailRaftScript", dependencies: ["NeedletailRaft"], path: "Sources/Verification/RaftScript",
      swiftSettings: settings),
    // Linearizability of recorded histories.
    .target(name: "NeedletailChecker", path: "Sources/Verification/Checker", swiftSettings: settings),

    // Whole clusters of the real parts on simulated disks, network and time.
    .target(
      name: "NeedletailClusterSimulator",
      dependencies: [
        "NeedletailBackend", "NeedletailBytes", "NeedletailChecker", "NeedletailClient", "NeedletailMVCC",
        "NeedletailMessages", "NeedletailRaft", "NeedletailMember", "NeedletailServices", "NeedletailSimulator",
        "NeedletailThreads", "NeedletailWAL", program("Logging", "swift-log"),
      ], path: "Sources/Verification/ClusterSimulator", swiftSettings: settings),

    .executableTarget(
      name: "needletail-sim",
      dependencies: [
        "NeedletailChecker", "NeedletailClusterSimulator", "NeedletailRaftScript", "NeedletailSimulator",
        program("ArgumentParser", "swift-argument-parser"),
      ],
      path: "Sources/Programs/needletail-sim", swiftSettings: settings),

    // Thin layers on top.
    .target(
      name: "NeedletailMVCC",
      dependencies: ["CNeedletail", "NeedletailBackend", "NeedletailBytes", "NeedletailMessages"],
      path: "Sources/MVCC", swiftSettings: settings),
    // What client and server say to each other.
    .target(
      name: "NeedletailMessages", dependencies: ["NeedletailBytes"], path: "Sources/Messages", swiftSettings: settings),
    .target(
      name: "NeedletailTransport",
      dependencies: [
        "CNeedletail", "CNghttp2", "COpenSSL", "CUring", "CZlib", "NeedletailBytes", "NeedletailMessages",
        "NeedletailTLS", "NeedletailThreads",
      ],
      path: "Sources/Transport", swiftSettings: settings),
    // One member's policy, state machine and data directory. The server's threads drive it, and so does the simulator.
    .target(
      name: "NeedletailMember",
      dependencies: [
        "CNeedletail", "COpenSSL", "NeedletailBackend", "NeedletailBolt", "NeedletailBytes", "NeedletailMVCC",
        "NeedletailMessages", "NeedletailRaft", "NeedletailSnapshot", "NeedletailThreads", "NeedletailWAL",
      ], path: "Sources/Member", swiftSettings: settings),
    // What answers, whoever asks: no sockets, and no protocol.
    .target(
      name: "NeedletailServices",
      dependencies: [
        "COpenSSL", "CXCrypt", "NeedletailBackend", "NeedletailBytes", "NeedletailMVCC",
        "NeedletailMessages", "NeedletailMember", "NeedletailSnapshot", "NeedletailThreads",
        program("Logging", "swift-log"),
      ], path: "Sources/Services", swiftSettings: settings),
    // The protocols that clients speak.
    .target(
      name: "NeedletailFrontend",
      dependencies: [
        "CNeedletail", "NeedletailBackend", "NeedletailMVCC", "NeedletailMessages", "NeedletailMember",
        "NeedletailServices", "NeedletailThreads", "NeedletailTransport", program("Logging", "swift-log"),
      ], path: "Sources/Frontend", swiftSettings: settings),
    // Puts a server together.
    .target(
      name: "NeedletailServer",
      dependencies: [
        "CNeedletail", "NeedletailBackend", "NeedletailClient", "NeedletailFrontend", "NeedletailGRPCClient",
        "NeedletailMVCC", "NeedletailMessages",
        "NeedletailMember", "NeedletailNames", "NeedletailRaft", "NeedletailServices", "NeedletailSnapshot",
        "NeedletailTLS", "NeedletailThreads", "NeedletailTransport", "NeedletailWAL", program("Logging", "swift-log"),
      ], path: "Sources/Server", swiftSettings: settings),
    .target(
      name: "NeedletailClient",
      dependencies: ["CNeedletail", "NeedletailMessages", "NeedletailTLS", "NeedletailThreads"], path: "Sources/Client",
      swiftSettings: settings),
    // gRPC for needletailctl and replicas. It is separate so that the client library does not need nghttp2.
    .target(
      name: "NeedletailGRPCClient", dependencies: ["CNghttp2", "NeedletailClient", "NeedletailMessages"],
      path: "Sources/GRPCClient", swiftSettings: settings),

    // The commit of the build. A module of its own, so that a new commit recompiles nothing else.
    .plugin(name: "EmbedCommit", capability: .buildTool(), path: "Plugins/EmbedCommit", exclude: ["generate"]),
    .target(name: "NeedletailCommit", path: "Sources/Commit", swiftSettings: settings, plugins: ["EmbedCommit"]),

    // The programs.
    .executableTarget(
      name: "needletail",
      dependencies: [
        "CArguments", "CNeedletail", "CProcessor", "NeedletailBackend", "NeedletailCommit", "NeedletailDumps",
        "NeedletailFrontend", "NeedletailMessages", "NeedletailNames",
        "NeedletailMember", "NeedletailServer", "NeedletailServices", "NeedletailSnapshot", "NeedletailTLS",
        "NeedletailThreads", "NeedletailTransport", "NeedletailWAL", "NeedletailYAML", program("Logging", "swift-log"),
      ], path: "Sources/Programs/needletail", swiftSettings: settings),
    .executableTarget(
      name: "needletailctl",
      dependencies: [
        "CArguments", "NeedletailClient", "NeedletailDumps", "NeedletailGRPCClient", "NeedletailMessages",
        "NeedletailNames",
        "NeedletailMember", "NeedletailSnapshot", "NeedletailTLS", "NeedletailThreads",
      ],
      path: "Sources/Programs/needletailctl", swiftSettings: settings),

    // The benchmarks. They load LMDB and RocksDB at run time, so the build needs neither.
    .target(name: "CLMDB", path: "Benchmarks/CLMDB"),
    .target(name: "CRocksDB", path: "Benchmarks/CRocksDB"),
    .executableTarget(
      name: "needletail-bench",
      dependencies: [
        "CLMDB", "CRocksDB", "CNeedletail", "CNeedletailAPI", "CNghttp2", "CProcessor", "CZlib", "NeedletailBackend",
        "NeedletailBytes", "NeedletailDumps", "NeedletailLocal", "NeedletailMVCC", "NeedletailMember",
        "NeedletailSnapshot",
        "NeedletailCommit", "NeedletailTLS", "NeedletailThreads", "NeedletailTransport", "NeedletailYAML",
        program("ArgumentParser", "swift-argument-parser"),
        program("Histogram", "hdrhistogram-swift"),
      ], path: "Benchmarks/needletail-bench",
      // In the program itself, so that it works wherever it is copied.
      resources: [.embedInCode("Page/Resources/page.css"), .embedInCode("Page/Resources/page.js")],
      // The engines' transactions can't be copied, nor escape.
      swiftSettings: settings + [.enableExperimentalFeature("SuppressedAssociatedTypes")]),

    .executableTarget(
      name: "swift-client-bench", dependencies: ["NeedletailClient"], path: "Benchmarks/swift-client-bench",
      swiftSettings: settings),

    // One folder of tests per module, and what they share.
    .target(
      name: "TestSupport", dependencies: ["CUring"], path: "Tests/Support", exclude: ["certificates.sh"],
      swiftSettings: settings),
    .testTarget(
      name: "ThreadsTests", dependencies: ["CNeedletail", "NeedletailThreads"], path: "Tests/Threads",
      swiftSettings: settings),
    .testTarget(
      name: "BackendTests",
      dependencies: ["CNeedletail", "NeedletailBackend", "NeedletailSimulator", "NeedletailThreads", "TestSupport"],
      path: "Tests/Backend",
      swiftSettings: settings),
    .testTarget(
      name: "SnapshotTests", dependencies: ["NeedletailSnapshot", "NeedletailBackend", "TestSupport"],
      path: "Tests/Snapshot", swiftSettings: settings),
    .testTarget(
      name: "BoltTests", dependencies: ["NeedletailBolt", "TestSupport"], path: "Tests/Bolt", swiftSettings: settings),
    .testTarget(
      name: "RaftTests", dependencies: ["NeedletailRaft", "TestSupport"], path: "Tests/Raft", swiftSettings: settings),
    .testTarget(
      name: "ConformanceTests", dependencies: ["NeedletailRaftScript", "TestSupport"], path: "Tests/Conformance",
      exclude: ["vectors"], swiftSettings: settings),
    .testTarget(
      name: "WALTests", dependencies: ["NeedletailWAL", "NeedletailSimulator", "TestSupport"], path: "Tests/WAL",
      swiftSettings: settings),
    .testTarget(
      name: "MVCCTests",
      dependencies: ["NeedletailMVCC", "NeedletailBackend", "NeedletailBytes", "NeedletailMessages", "TestSupport"],
      path: "Tests/MVCC", swiftSettings: settings),
    .testTarget(
      name: "LocalTests",
      dependencies: [
        "NeedletailBackend", "NeedletailBytes", "NeedletailLocal", "NeedletailMVCC", "NeedletailMember",
        "NeedletailThreads", "TestSupport",
      ], path: "Tests/Local", swiftSettings: settings),
    .testTarget(
      name: "TLSTests", dependencies: ["NeedletailBytes", "NeedletailTLS", "TestSupport"], path: "Tests/TLS",
      swiftSettings: settings),
    .testTarget(
      name: "TransportTests",
      dependencies: [
        "CNeedletail", "CNghttp2", "NeedletailBytes", "NeedletailTLS", "NeedletailTransport", "TestSupport",
      ],
      path: "Tests/Transport",
      swiftSettings: settings),
    .testTarget(
      name: "ClientTests",
      dependencies: [
        "NeedletailClient", "NeedletailMessages", "NeedletailTLS", "NeedletailTransport", "FakeServer", "TestSupport",
      ],
      path: "Tests/Client", swiftSettings: settings),
    .testTarget(
      name: "needletailctlTests",
      dependencies: [
        "needletailctl", "NeedletailClient", "NeedletailDumps", "NeedletailNames", "NeedletailThreads",
        "NeedletailTransport",
        "NeedletailSnapshot",
        "FakeServer",
        "TestSupport",
      ],
      path: "Tests/needletailctl", swiftSettings: settings),
    .testTarget(name: "BenchTests", dependencies: ["needletail-bench"], path: "Tests/Bench", swiftSettings: settings),
    .testTarget(
      name: "needletailTests",
      dependencies: [
        "needletail", "NeedletailBackend", "NeedletailDumps", "NeedletailFrontend", "NeedletailLocal", "NeedletailMVCC",
        "NeedletailMember", "NeedletailServer", "NeedletailServices", "NeedletailTransport",
      ],
      path: "Tests/needletail",
      swiftSettings: settings),
    .target(
      name: "FakeServer", dependencies: ["NeedletailClient", "NeedletailTransport"], path: "Tests/FakeServer",
      swiftSettings: settings),
    .testTarget(
      name: "ClusterSimulatorTests",
      dependencies: [
        "NeedletailClusterSimulator", "NeedletailMVCC", "NeedletailMessages", "NeedletailRaft", "NeedletailMember",
        "NeedletailSimulator", "NeedletailWAL", "TestSupport",
      ],
      path: "Tests/ClusterSimulator", swiftSettings: settings),
    .testTarget(
      name: "CheckerTests", dependencies: ["NeedletailChecker", "TestSupport"], path: "Tests/Checker",
      swiftSettings: settings),
    .testTarget(
      name: "ServerTests",
      dependencies: [
        "CNeedletail", "CNghttp2", "NeedletailBackend", "NeedletailBytes", "NeedletailClient", "NeedletailFrontend",
        "NeedletailMVCC", "NeedletailMessages", "NeedletailRaft", "NeedletailMember", "NeedletailServer",
        "NeedletailServices", "NeedletailSnapshot", "NeedletailTLS", "NeedletailThreads", "NeedletailTransport",
        "NeedletailWAL", "TestSupport", program("Logging", "swift-log"),
      ], path: "Tests/Server", swiftSettings: settings),
  ],
  swiftLanguageModes: [.v6]
)
