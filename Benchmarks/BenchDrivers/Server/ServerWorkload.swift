// Which requests a load sends to a server, and for which records.

package struct ServerWorkload {
  package enum Kind {
    case single(ServerTest)
    case mix(YCSBWorkload)
  }

  package var kind: Kind
  /// The number of keys per `range`.
  package var limit: Int?
  package var distribution = Distribution.uniform
  /// The keys come from `Record.requests`, instead of the distribution.
  package var replaysRequests = false

  package init(_ test: ServerTest) { kind = .single(test) }
  package init(_ mix: YCSBWorkload) { (kind, distribution) = (.mix(mix), mix.distribution) }

  /// `get`, `range`, `ycsb-a`.
  package init?(name: String) {
    if let test = ServerTest.allCases.first(where: { $0.rawValue == name }) {
      self.init(test)
    } else {
      guard let mix = YCSBWorkload.core.first(where: { "ycsb-" + $0.name == name }) else { return nil }
      self.init(mix)
    }
  }

  package static let names = ServerTest.allCases.map(\.rawValue) + YCSBWorkload.core.map { "ycsb-" + $0.name }

  package var name: String {
    switch kind {
    case .single(let test): test.rawValue
    case .mix(let mix): "ycsb-" + mix.name
    }
  }

  package var test: ServerTest? { if case .single(let test) = kind { test } else { nil } }
  package var mix: YCSBWorkload? { if case .mix(let mix) = kind { mix } else { nil } }

  package var writes: Bool { test == .put || mix?.writes == true }
  /// For a mix with scans, the longest of YCSB's default lengths.
  var keysPerRequest: Int { test == .multiget ? ServerOperation.multigetKeys : limit ?? (mix?.scans == true ? 100 : 1) }
  package var needsOrderedKeys: Bool { test?.row.needsOrderedKeys == true || mix?.scans == true }

  /// The settings that the name does not imply.
  package var details: [String] {
    (limit.map { ["limit \($0)"] } ?? [])
      + (distribution == mix?.distribution ?? .uniform ? [] : [distribution.rawValue])
  }

  package var title: String { ([name] + details).joined(separator: ", ") }
}
