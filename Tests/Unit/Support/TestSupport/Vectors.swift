import Foundation

/// Published test cases, in one directory per kind. Conformance/vectors/README.md lists their sources.
package enum Vectors {
  /// The directory in NEEDLETAIL_VECTORS. Otherwise the repository's own, and for kinds that it lacks, the one next to
  /// the checkout.
  package static let folders: [String] = {
    if let given = ProcessInfo.processInfo.environment["NEEDLETAIL_VECTORS"] { return [given] }
    let beside = checkout.deletingLastPathComponent().appendingPathComponent("shared/vectors")
    return [checkout.path + "/Tests/Unit/Simulation/Conformance/vectors", beside.path]
  }()

  /// All files below the subdirectory `path` that have this suffix, including files added later.
  package static func files(_ path: String, _ ending: String) -> [String] {
    for folder in folders.map({ "\($0)/\(path)" }) {
      let names = (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []
      let found = names.filter { $0.hasSuffix(ending) }.sorted().map { "\(folder)/\($0)" }
      if !found.isEmpty { return found }
    }
    return []
  }
}
