// swift-tools-version: 6.3
import PackageDescription

// run.sh and package.sh say where Needletail lies: in a folder, or at an address.
let needletail = Context.environment["NEEDLETAIL"] ?? "../.."

func program(_ name: String, _ libraries: String...) -> Target {
  .executableTarget(
    name: name, dependencies: libraries.map { .product(name: $0, package: "needletail") },
    // As strict as a user may be: importing a library must be enough.
    swiftSettings: [.enableUpcomingFeature("MemberImportVisibility")])
}

let package = Package(
  name: "embedding",
  dependencies: [
    needletail.contains("://")
      ? .package(url: needletail, branch: "main", traits: [])
      : .package(name: "needletail", path: needletail, traits: [])
  ],
  targets: [
    program("embedding", "NeedletailBackend", "NeedletailSnapshot", "NeedletailTables"),
    program("lifetimes", "NeedletailTables"),
    program("own-keys", "NeedletailTables"),
    // Their main.swift is the code of a page: run.sh writes it.
    program("embedding-page", "NeedletailBackend", "NeedletailSnapshot", "NeedletailTables"),
    program("tables-page", "NeedletailTables"),
    program("sharing-page", "NeedletailTables"),
    program("client-page", "NeedletailClient"),
    program("readme", "NeedletailTables"),
  ],
  swiftLanguageModes: [.v6]
)
