// The write side of the v2 API. It follows etcd 3.4's store in the order of its checks, the resulting node indexes and
// the contents of events. A rejection is an ordinary response, not a thrown error.
import NeedletailBackend
import NeedletailSystem

extension StoreWriter {
  /// Applies a command and appends its response. Its changes are added to `v2Events`.
  package func applyV2(
    _ batch: WriteBatch, _ command: V2Command, into out: inout OutBuffer
  ) throws(MVCCError) {
    try alarms.check(needsSpace: command.needsSpace)
    do {
      var change = V2Change(batch: batch, tree: try batch.openTree(V2Row.treeName), now_ns: command.now_ns)
      defer { v2Events += change.events }
      if command.action == .sync { return try change.expire() }
      guard let (event, status) = try change.apply(command) else { return }
      if command.needsSpace { hasGrown = true }
      V2ResponseHeader(status: status, index: event.index).append(to: &out)
      event.text.withUnsafeBytes { out.append($0) }
      out.append("\n")
    } catch let failure as V2Failure {
      failure.append(to: &out)
    } catch {
      throw MVCCError(error, context: "a v2 command")
    }
  }
}

/// Executes one command.
private struct V2Change {
  /// The maximum number of keys that one command expires. The next command continues.
  private static let expiredMax = 1_000

  let batch: WriteBatch
  let tree: TreeID
  let now_ns: Int64
  private(set) var events: [V2Event] = []

  init(batch: WriteBatch, tree: TreeID, now_ns: Int64) {
    self.batch = batch
    self.tree = tree
    self.now_ns = now_ns
  }

  typealias Outcome = (event: V2Event, status: UInt16)

  /// Includes the edits so far.
  private var view: V2View { get throws { V2View(tree: try batch.view(tree)) } }

  mutating func apply(_ command: V2Command) throws -> Outcome? {
    guard command.path.depth < V2Path.depthMax else {
      throw V2Failure(.invalidField, "a key must have fewer than \(V2Path.depthMax) path segments")
    }
    switch command.action {
    case .set: return try set(command)
    case .create: return (try make(command, command.path, "create"), 201)
    case .createInOrder:
      let name = zeroPadded(try view.index + 1, to: 20)
      return (try make(command, command.path.appending(name), "create"), 201)
    case .update: return (try update(command), 200)
    case .compareAndSwap: return (try compareAndSwap(command), 200)
    case .delete: return (try delete(command), 200)
    case .compareAndDelete: return (try compareAndDelete(command), 200)
    case .sync: return nil
    }
  }

  // MARK: - Creating and updating

  private mutating func set(_ command: V2Command) throws -> Outcome {
    var command = command
    var old: V2Node?
    do { old = try view.existing(command.path) } catch let failure as V2Failure {
      guard failure.code == .keyNotFound, !command.isRefresh else { throw failure }
    }
    if command.isRefresh, let old { command.value = old.value }
    return (try make(command, command.path, "set", replacing: old), old == nil ? 201 : 200)
  }

  /// `old` is the existing node to replace, which must be a file. Without it, an existing node is an error.
  private mutating func make(
    _ command: V2Command, _ path: V2Path, _ action: String, replacing old: V2Node? = nil
  ) throws -> V2Event {
    let index = try view.index
    guard !path.isRoot else { throw V2Failure(.rootIsReadOnly, "/", index: index) }
    try makeParents(of: path, index: index)
    if let old {
      guard !old.isDirectory else { throw V2Failure(.notAFile, path.text, index: index) }
      try removeExpiry(of: old, path)
    } else if try view.node(path) != nil {
      throw V2Failure(.keyExists, path.text, index: index)
    }
    var node = V2Node(isDirectory: command.isDirectory, created: index + 1, modified: index + 1)
    if !node.isDirectory { node.value = command.value }
    node.expiration_ns = expiration(of: command)
    try put(node, path)
    return try tell(action, node, path, old, isRefresh: command.isRefresh)
  }

  private func makeParents(of path: V2Path, index: UInt64) throws {
    for directory in path.beginnings.dropLast() {
      guard let found = try view.node(directory) else {
        try put(V2Node(isDirectory: true, created: index + 1, modified: index + 1), directory)
        continue
      }
      guard found.isDirectory else { throw V2Failure(.notADirectory, directory.text, index: index) }
    }
  }

  /// A directory keeps its stored modified index, although the event shows the new one.
  private mutating func update(_ command: V2Command) throws -> V2Event {
    let old = try existingNonRoot(command.path)
    let index = try view.index
    guard !old.isDirectory || command.value.isEmpty else {
      throw V2Failure(.notAFile, command.path.text, index: index)
    }
    return try replace(old, command, "update", index: index)
  }

  private mutating func compareAndSwap(_ command: V2Command) throws -> V2Event {
    let old = try existingNonRoot(command.path)
    let index = try view.index
    try compare(old, command, index: index)
    return try replace(old, command, "compareAndSwap", index: index)
  }

  private mutating func replace(
    _ old: V2Node, _ command: V2Command, _ action: String, index: UInt64
  ) throws -> V2Event {
    var node = old
    if !old.isDirectory, !command.isRefresh { node.value = command.value }
    node.expiration_ns = expiration(of: command)
    if !old.isDirectory { node.modified = index + 1 }
    try removeExpiry(of: old, command.path)
    try put(node, command.path)
    node.modified = index + 1
    return try tell(action, node, command.path, old, isRefresh: command.isRefresh)
  }

  private func existingNonRoot(_ path: V2Path) throws -> V2Node {
    guard !path.isRoot else { throw V2Failure(.rootIsReadOnly, "/", index: try view.index) }
    return try view.existing(path)
  }

  /// Uses etcd's error texts. An unset condition always matches.
  private func compare(_ node: V2Node, _ command: V2Command, index: UInt64) throws {
    guard !node.isDirectory else { throw V2Failure(.notAFile, command.path.text, index: index) }
    var differences: [String] = []
    if !command.prevValue.isEmpty, command.prevValue != node.value {
      let wanted = String(decoding: command.prevValue, as: UTF8.self)
      let found = String(decoding: node.value, as: UTF8.self)
      differences.append("[\(wanted) != \(found)]")
    }
    if command.prevIndex != 0, command.prevIndex != node.modified {
      differences.append("[\(command.prevIndex) != \(node.modified)]")
    }
    guard differences.isEmpty else {
      throw V2Failure(.compareFailed, differences.joined(separator: " "), index: index)
    }
  }

  private func expiration(of command: V2Command) -> Int64 {
    guard let time = command.expiration_ns, time >= V2Time.earliest_ns else { return 0 }
    return time
  }

  // MARK: - Deleting

  private mutating func delete(_ command: V2Command) throws -> V2Event {
    let path = command.path
    let old = try existingNonRoot(path)
    if old.isDirectory {
      guard command.isDirectory || command.isRecursive else {
        throw V2Failure(.notAFile, path.text, index: try view.index)
      }
      guard try command.isRecursive || !view.hasChildren(path) else {
        throw V2Failure(.directoryNotEmpty, path.text, index: try view.index)
      }
    }
    return try remove(old, path, "delete")
  }

  private mutating func compareAndDelete(_ command: V2Command) throws -> V2Event {
    let old = try view.existing(command.path)
    try compare(old, command, index: try view.index)
    return try remove(old, command.path, "compareAndDelete")
  }

  /// Deletes the nodes that have expired by the command's time, earliest first, with one event each.
  mutating func expire() throws {
    for _ in 0..<V2Change.expiredMax {
      guard let next = try view.nextExpiry(), next.time_ns <= now_ns else { return }
      if let node = try view.node(next.path), node.expiration_ns == next.time_ns {
        _ = try remove(node, next.path, "expire")
      } else {
        // The node was deleted with its directory.
        _ = try drop(next.row)
      }
      try batch.spillIfNeeded()
    }
  }

  private mutating func remove(_ old: V2Node, _ path: V2Path, _ action: String) throws -> V2Event {
    try removeExpiry(of: old, path)
    _ = try drop(V2Row.node(path))
    if old.isDirectory { try removeAll(below: path) }
    var gone = V2Node(isDirectory: old.isDirectory, created: old.created)
    gone.modified = try view.index + 1
    return try tell(action, gone, path, old, isRemoval: true)
  }

  /// Deletes one level at a time, since each level is one key range. The expiry rows stay, and are dropped when due.
  private func removeAll(below path: V2Path) throws {
    for levels in 1...V2Path.depthMax where path.depth + levels <= V2Path.depthMax {
      let first = V2Row.below(path, levels: levels)
      // "0" is the byte after "/".
      let end = first.dropLast() + [UInt8(ascii: "0")]
      let removed = try first.withUnsafeBytes { first in
        try end.withUnsafeBytes { try batch.delete(tree, from: first, to: $0) }
      }
      if removed == 0 { return }
    }
  }

  // MARK: - Rows

  private func put(_ name: [UInt8], _ value: [UInt8]) throws {
    try name.withUnsafeBytes { name in try value.withUnsafeBytes { try batch.put(tree, name, $0) } }
  }

  private func drop(_ name: [UInt8]) throws -> Bool { try name.withUnsafeBytes { try batch.delete(tree, $0) } }

  private func put(_ node: V2Node, _ path: V2Path) throws {
    try put(V2Row.node(path), node.row)
    if node.expiration_ns != 0 { try put(V2Row.expiry(node.expiration_ns, path), []) }
  }

  private func removeExpiry(of node: V2Node, _ path: V2Path) throws {
    if node.expiration_ns != 0 { _ = try drop(V2Row.expiry(node.expiration_ns, path)) }
  }

  /// Completes a change: assigns it the next index and adds its event to the history.
  private mutating func tell(
    _ action: String, _ node: V2Node, _ path: V2Path, _ old: V2Node?, isRefresh: Bool = false, isRemoval: Bool = false
  ) throws -> V2Event {
    var text = OutBuffer()
    defer { text.free() }
    text.append("{\"action\":\"\(action)\",\"node\":")
    node.append(path, showsValue: !isRemoval, now_ns: now_ns, to: &text)
    if let old {
      text.append(",\"prevNode\":")
      old.append(path, now_ns: now_ns, to: &text)
    }
    text.append("}")
    let index = try view.index + 1
    var event = V2Event(index, path, Array(text.bytes))
    event.isRefresh = isRefresh
    event.isRemovedDirectory = isRemoval && node.isDirectory
    event.isExpiry = action == "expire"
    try put(V2Row.event(index), event.row)
    if index > V2Event.kept { _ = try drop(V2Row.event(index - V2Event.kept)) }
    try put(V2Row.index, withUnsafeBytes(of: index.littleEndian) { Array($0) })
    events.append(event)
    return event
  }
}
