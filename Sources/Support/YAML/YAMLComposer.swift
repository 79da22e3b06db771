// Builds the tree from parser events, and resolves aliases and merge keys.

struct YAMLComposer {
  private static let depthMax = 16
  /// Limits on what aliases add to a file. Nested aliases grow exponentially, and callers walk the whole tree.
  private static let aliasNodesMax = 100_000
  private static let aliasBytesMax = 4 << 20

  /// A node with its size after alias expansion.
  private struct Subtree {
    var node = YAMLNode.scalar(nil)
    var nodes = 1
    var bytes = 0
    var height = 1

    mutating func count(_ child: Subtree) {
      nodes += child.nodes
      bytes += child.bytes
      height = max(height, child.height + 1)
    }
  }

  private enum Anchor {
    /// The end of the anchored node has not been read yet.
    case open
    case complete(Subtree)
  }

  private var events: YAMLEvents
  private var anchors: [String: Anchor] = [:]
  private var aliasNodes = 0
  private var aliasBytes = 0

  init(_ events: YAMLEvents) { self.events = events }

  /// The first document that is not empty.
  mutating func firstDocument() throws(YAMLError) -> YAMLNode? {
    while true {
      let event = try events.next()
      if event.kind == .streamEnd { return nil }
      guard event.kind == .documentStart else { continue }
      let root = try subtree(try events.next(), depth: 1).node
      if root != .scalar(nil) { return root }
    }
  }

  /// Call after `firstDocument`. Returns the line where another document starts, valid or not. A trailing `---` does
  /// not count.
  mutating func lineOfNextDocument() -> Int? {
    var start: Int?
    while let event = try? events.next() {
      switch event.kind {
      case .documentStart: start = event.line
      case .documentEnd, .scalar(nil): continue
      case .streamEnd: return nil
      default: return start
      }
    }
    return start
  }

  private mutating func subtree(_ event: YAMLEvent, depth: Int) throws(YAMLError) -> Subtree {
    try checkDepth(depth, line: event.line)
    if let anchor = event.anchor { anchors[anchor] = .open }
    let result =
      switch event.kind {
      case .scalar(let text): Subtree(node: .scalar(text), bytes: text?.utf8.count ?? 0)
      case .mergeKey: Subtree(node: .scalar("<<"), bytes: 2)
      case .alias(let name): try resolve(name, line: event.line, depth: depth)
      case .sequenceStart: try sequence(depth: depth)
      case .mappingStart: try mapping(depth: depth)
      default: throw YAMLError(line: event.line, "a value is expected")
      }
    // If a child reused the name, its anchor is the more recent one and stays.
    if let anchor = event.anchor, case .open? = anchors[anchor] { anchors[anchor] = .complete(result) }
    return result
  }

  private func checkDepth(_ depth: Int, line: Int) throws(YAMLError) {
    if depth > Self.depthMax { throw YAMLError(line: line, "nested too deeply; the limit is \(Self.depthMax) levels") }
  }

  private mutating func resolve(_ name: String, line: Int, depth: Int) throws(YAMLError) -> Subtree {
    guard let anchor = anchors[name] else {
      throw YAMLError(line: line, "alias *\(name) has no anchor; define &\(name) before it, or quote the value")
    }
    guard case .complete(let target) = anchor else {
      throw YAMLError(line: line, "alias *\(name) is recursive; move it out of the value of &\(name)")
    }
    try checkDepth(depth + target.height - 1, line: line)
    aliasNodes += target.nodes
    aliasBytes += target.bytes
    guard aliasNodes <= Self.aliasNodesMax, aliasBytes <= Self.aliasBytesMax else {
      let limit = aliasNodes > Self.aliasNodesMax ? "\(Self.aliasNodesMax) nodes" : "\(Self.aliasBytesMax >> 20) MiB"
      throw YAMLError(line: line, "aliases expand to more than \(limit) at *\(name); use fewer or smaller aliases")
    }
    return target
  }

  private mutating func sequence(depth: Int) throws(YAMLError) -> Subtree {
    var result = Subtree()
    var items: [YAMLNode] = []
    while case let event = try events.next(), event.kind != .sequenceEnd {
      let item = try subtree(event, depth: depth + 1)
      result.count(item)
      items.append(item.node)
    }
    result.node = .sequence(items)
    return result
  }

  private mutating func mapping(depth: Int) throws(YAMLError) -> Subtree {
    var result = Subtree()
    var pairs: [YAMLNode.Pair] = []
    var merge: (index: Int, pair: YAMLNode.Pair)?
    while case let event = try events.next(), event.kind != .mappingEnd {
      let key = try subtree(event, depth: depth + 1)
      guard case .scalar(let name?) = key.node else { throw YAMLError(line: event.line, "a name is expected") }
      let value = try subtree(try events.next(), depth: depth + 1)
      result.count(key)
      result.count(value)
      let pair = YAMLNode.Pair(name: name, node: value.node, line: event.line)
      if event.kind != .mergeKey {
        pairs.append(pair)
      } else if merge == nil {
        merge = (pairs.count, pair)
      } else {
        throw YAMLError(line: event.line, "duplicate merge key <<; merge several mappings with <<: [*first, *second]")
      }
    }
    if let merge { pairs.insert(contentsOf: try Self.inherited(from: merge.pair, by: pairs), at: merge.index) }
    result.node = .mapping(pairs)
    return result
  }

  /// The pairs that a merge key adds. A mapping's own keys take precedence, then earlier sources over later ones.
  private static func inherited(from merge: YAMLNode.Pair, by own: [YAMLNode.Pair]) throws(YAMLError) -> [YAMLNode.Pair]
  {
    let sources = if case .sequence(let items) = merge.node { items } else { [merge.node] }
    var taken = Set(own.map(\.name))
    var result: [YAMLNode.Pair] = []
    for source in sources {
      guard case .mapping(let pairs) = source else {
        throw YAMLError(line: merge.line, "invalid value for merge key <<: expected a mapping or a list of mappings")
      }
      result += pairs.filter { !taken.contains($0.name) }
      taken.formUnion(pairs.map(\.name))
    }
    return result
  }
}
