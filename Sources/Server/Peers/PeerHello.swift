// How two members introduce themselves, and why one sends the other away.

struct PeerHello: Equatable {
  /// Messages that must not wait behind entries have a connection of their own.
  enum Channel: UInt8, CaseIterable {
    case control = 0
    case data = 1
    /// Asks who the members are, and ends.
    case question = 2
  }

  var clusterID: UInt64
  var from: UInt64
  /// 0: whoever answers.
  var to: UInt64
  var channel = Channel.control
  /// Of the sender's process, and of its disk.
  var life: UInt64 = 0
  var diskID: UInt64 = 0
  /// etcd's message with all members, of whoever dials or answers a question.
  var members: [UInt8] = []

  var bytes: [UInt8] {
    var out: [UInt8] = [channel.rawValue]
    for number in [clusterID, from, to, life, diskID] { out.appendNumber(number) }
    out.appendField(members)
    return out
  }

  init(clusterID: UInt64, from: UInt64, to: UInt64) {
    self.clusterID = clusterID
    self.from = from
    self.to = to
  }

  /// What follows is of later releases, and left alone.
  init(_ body: ArraySlice<UInt8>) throws(PeerFrameError) {
    var reader = PeerReader(body)
    let rawChannel = try reader.byte()
    guard let channel = Channel(rawValue: rawChannel) else {
      throw PeerFrameError("unknown connection kind \(rawChannel)")
    }
    self.channel = channel
    clusterID = try reader.number()
    from = try reader.number()
    to = try reader.number()
    life = try reader.number()
    diskID = try reader.number()
    members = Array(try reader.field())
  }
}

struct PeerRefusal: Error, Equatable {
  enum Code: UInt8 {
    case other = 0
    case otherCluster = 1
    /// The member was removed: it stops for good.
    case removed = 2
    /// Its data directory is not the one that it had.
    case wiped = 3
    /// Another process runs on a copy of its data directory, at the member's address.
    case copied = 4
  }

  var code: Code
  var text: String

  var bytes: [UInt8] {
    var out = [code.rawValue]
    out.appendField(Array(text.utf8))
    return out
  }

  init(_ code: Code, _ text: String) {
    self.code = code
    self.text = text
  }

  init(_ body: ArraySlice<UInt8>) throws(PeerFrameError) {
    var reader = PeerReader(body)
    code = Code(rawValue: try reader.byte()) ?? .other
    text = try reader.text()
  }
}
