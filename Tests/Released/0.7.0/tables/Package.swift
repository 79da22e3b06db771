// swift-tools-version: 6.3
import PackageDescription

// check-tables.sh names the checkout.
let package = Package(
  name: "tables",
  dependencies: [.package(name: "needletail", path: Context.environment["NEEDLETAIL"] ?? "../needletail", traits: [])],
  targets: [
    .executableTarget(name: "tables", dependencies: [.product(name: "NeedletailTables", package: "needletail")])
  ]
)
