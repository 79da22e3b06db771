// swift-tools-version: 6.3
import PackageDescription

/// Fuzz targets. A package of their own, since they need unsafe flags, which no package that others use may have. The modules
/// under test are compiled here, with the fuzzer's counters in them: `Modules` holds links to their real folders.
let settings: [SwiftSetting] = [
  .enableExperimentalFeature("Lifetimes"), .unsafeFlags(["-sanitize=fuzzer", "-enable-testing"]),
]

/// libFuzzer without its main; `make fuzz` says where the toolchain has it.
let runtime = Context.environment["FUZZER_RUNTIME"] ?? "libclang_rt.fuzzer_no_main-x86_64.a"
let linked: [LinkerSetting] = [.unsafeFlags([runtime]), .linkedLibrary("stdc++")]

let package = Package(
  name: "needletail-fuzz",
  dependencies: [.package(url: "https://github.com/apple/swift-log", from: "1.16.2")],
  targets: [
    .target(name: "CNeedletail", path: "Modules/CNeedletail"),
    .systemLibrary(
      name: "CUring", path: "Modules/CUring", pkgConfig: "liburing", providers: [.apt(["liburing-dev"])]),
    .systemLibrary(
      name: "CNghttp2", path: "Modules/CNghttp2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"])]),
    .systemLibrary(
      name: "COpenSSL", path: "Modules/COpenSSL", pkgConfig: "libcrypto", providers: [.apt(["libssl-dev"])]),
    .systemLibrary(
      name: "CTLS", path: "Modules/CTLS", pkgConfig: "libssl", providers: [.apt(["libssl-dev"])]),
    .systemLibrary(name: "CXCrypt", path: "Modules/CXCrypt"),
    .systemLibrary(name: "CZstd", path: "Modules/CZstd", pkgConfig: "libzstd", providers: [.apt(["libzstd-dev"])]),
    .systemLibrary(name: "CYAML", path: "Modules/CYAML", pkgConfig: "yaml-0.1", providers: [.apt(["libyaml-dev"])]),
    .systemLibrary(name: "CZlib", path: "Modules/CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
    .target(name: "CArguments", path: "Modules/CArguments"),
    .target(name: "CProcessor", path: "Modules/CProcessor"),
    .target(name: "CNames", path: "Modules/CNames"),
    .target(name: "CFuzzer"),
    .target(name: "FuzzInput", dependencies: ["CFuzzer"]),
    .target(
      name: "NeedletailThreads", dependencies: ["CNeedletail"], path: "Modules/Threads", swiftSettings: settings),
    .target(name: "NeedletailBytes", path: "Modules/Bytes", swiftSettings: settings),
    .target(
      name: "NeedletailTLS", dependencies: ["CTLS", "NeedletailBytes", "NeedletailThreads"], path: "Modules/TLS",
      swiftSettings: settings),
    .target(name: "NeedletailYAML", dependencies: ["CYAML"], path: "Modules/YAML", swiftSettings: settings),
    .target(
      name: "NeedletailMessages", dependencies: ["NeedletailBytes"], path: "Modules/Messages", swiftSettings: settings),
    .target(
      name: "NeedletailTransport",
      dependencies: [
        "CNeedletail", "CNghttp2", "CUring", "CZlib", "NeedletailMessages", "NeedletailTLS", "NeedletailThreads",
      ],
      path: "Modules/Transport", swiftSettings: settings),
    .target(name: "NeedletailBolt", path: "Modules/Bolt", swiftSettings: settings),
    .target(name: "NeedletailNames", dependencies: ["CNames"], path: "Modules/Names", swiftSettings: settings),
    .target(name: "NeedletailRaft", path: "Modules/Raft", swiftSettings: settings),
    .target(
      name: "NeedletailWAL", dependencies: ["CNeedletail", "CUring", "NeedletailThreads"], path: "Modules/WAL",
      swiftSettings: settings),
    .target(
      name: "NeedletailBackend", dependencies: ["CNeedletail", "NeedletailThreads"], path: "Modules/Backend",
      swiftSettings: settings),
    .target(
      name: "NeedletailSimulator", dependencies: ["NeedletailBackend", "NeedletailThreads", "NeedletailWAL"],
      path: "Modules/Simulator",
      swiftSettings: settings),
    .target(
      name: "NeedletailSnapshot", dependencies: ["CNeedletail", "COpenSSL", "CZstd", "NeedletailBackend"],
      path: "Modules/Snapshot", swiftSettings: settings),
    .target(
      name: "NeedletailMVCC",
      dependencies: ["CNeedletail", "NeedletailBackend", "NeedletailBytes", "NeedletailMessages"],
      path: "Modules/MVCC", swiftSettings: settings),
    .target(
      name: "NeedletailMember",
      dependencies: [
        "CNeedletail", "COpenSSL", "NeedletailBackend", "NeedletailBolt", "NeedletailBytes", "NeedletailMVCC",
        "NeedletailMessages", "NeedletailRaft", "NeedletailSnapshot", "NeedletailThreads", "NeedletailWAL",
      ], path: "Modules/Member", swiftSettings: settings),
    .target(
      name: "NeedletailServices",
      dependencies: [
        "CNeedletail", "COpenSSL", "CXCrypt", "NeedletailBackend", "NeedletailBytes", "NeedletailMVCC",
        "NeedletailMessages", "NeedletailMember", "NeedletailSnapshot", "NeedletailThreads",
        .product(name: "Logging", package: "swift-log"),
      ], path: "Modules/Services", swiftSettings: settings),
    .target(
      name: "NeedletailFrontend",
      dependencies: [
        "CNeedletail", "NeedletailBackend", "NeedletailMVCC", "NeedletailMessages", "NeedletailMember",
        "NeedletailServices", "NeedletailTransport", .product(name: "Logging", package: "swift-log"),
      ], path: "Modules/Frontend", swiftSettings: settings),
    .target(
      name: "NeedletailServer",
      dependencies: [
        "CNeedletail", "NeedletailBackend", "NeedletailFrontend", "NeedletailMVCC", "NeedletailMessages",
        "NeedletailMember", "NeedletailServices", "NeedletailTLS", "NeedletailThreads", "NeedletailTransport",
        "NeedletailWAL", .product(name: "Logging", package: "swift-log"),
      ], path: "Modules/Server", swiftSettings: settings),
    .target(
      name: "NeedletailClient",
      dependencies: ["CNeedletail", "NeedletailMessages", "NeedletailTLS", "NeedletailThreads"],
      path: "Modules/Client", swiftSettings: settings),
    .target(
      name: "NeedletailGRPCClient", dependencies: ["CNghttp2", "NeedletailClient", "NeedletailMessages"],
      path: "Modules/GRPCClient", swiftSettings: settings),
    // The programs, without their beginnings.
    .target(
      name: "needletail",
      dependencies: [
        "CArguments", "CNeedletail", "CProcessor", "NeedletailBackend", "NeedletailFrontend", "NeedletailMember",
        "NeedletailServer", "NeedletailServices", "NeedletailSnapshot", "NeedletailTLS", "NeedletailTransport",
        "NeedletailNames", "NeedletailWAL", "NeedletailYAML", .product(name: "Logging", package: "swift-log"),
      ], path: "Modules/needletail", exclude: ["main.swift"], swiftSettings: settings),
    .target(
      name: "needletailctl",
      dependencies: [
        "CArguments", "NeedletailClient", "NeedletailGRPCClient", "NeedletailMessages", "NeedletailNames",
        "NeedletailMember", "NeedletailSnapshot", "NeedletailTLS", "NeedletailThreads",
      ],
      path: "Modules/needletailctl", exclude: ["main.swift"], swiftSettings: settings),
    .target(
      name: "FuzzWire", dependencies: ["FuzzInput", "NeedletailBytes", "NeedletailTransport"], path: "Sources/FuzzWire"),
    .executableTarget(
      name: "fuzz-database",
      dependencies: ["CNeedletail", "FuzzInput", "NeedletailBackend", "NeedletailSimulator", "NeedletailSnapshot"],
      path: "Sources/FuzzDatabase", swiftSettings: settings, linkerSettings: linked),
    .executableTarget(
      name: "fuzz-snapshot", dependencies: ["FuzzInput", "NeedletailBackend", "NeedletailSnapshot"],
      path: "Sources/FuzzSnapshot", swiftSettings: settings, linkerSettings: linked),
    .executableTarget(
      name: "fuzz-step", dependencies: ["FuzzInput", "NeedletailRaft"], path: "Sources/FuzzStep",
      swiftSettings: settings, linkerSettings: linked),
    .executableTarget(
      name: "fuzz-tls", dependencies: ["FuzzInput", "NeedletailBytes", "NeedletailTLS"], path: "Sources/FuzzTLS",
      swiftSettings: settings, linkerSettings: linked),
    .executableTarget(
      name: "fuzz-tokens", dependencies: ["FuzzInput", "NeedletailServices"], path: "Sources/FuzzTokens",
      swiftSettings: settings, linkerSettings: linked),
    .executableTarget(
      name: "fuzz-log", dependencies: ["FuzzInput", "NeedletailSimulator", "NeedletailWAL"], path: "Sources/FuzzLog",
      swiftSettings: settings, linkerSettings: linked),
    .executableTarget(
      name: "fuzz-grpc", dependencies: ["FuzzInput", "NeedletailBytes", "NeedletailTransport"],
      path: "Sources/FuzzGRPC",
      swiftSettings: settings, linkerSettings: linked),
    .executableTarget(
      name: "fuzz-frontends",
      dependencies: [
        "CNeedletail", "FuzzInput", "FuzzWire", "NeedletailFrontend", "NeedletailServer", "NeedletailServices",
        "NeedletailTransport",
      ],
      path: "Sources/FuzzFrontends", swiftSettings: settings, linkerSettings: linked),
    .executableTarget(
      name: "fuzz-client",
      dependencies: ["CNeedletail", "FuzzInput", "FuzzWire", "NeedletailClient", "NeedletailTransport"],
      path: "Sources/FuzzClient", swiftSettings: settings, linkerSettings: linked),
    .executableTarget(
      name: "fuzz-words",
      dependencies: [
        "FuzzInput", "FuzzWire", "NeedletailClient", "NeedletailTransport", "needletail", "needletailctl",
      ],
      path: "Sources/FuzzWords", swiftSettings: settings, linkerSettings: linked),
  ],
  swiftLanguageModes: [.v6]
)
