// The stored encoding of Raft's membership configuration.
import NeedletailRaft

extension ConfigState {
  /// Big-endian 64-bit numbers: the lengths of the four lists, then their member IDs, then the `autoLeave` flag.
  package var bytes: [UInt8] {
    let lists = [voters, votersOutgoing, learners, learnersNext]
    let numbers: [UInt64] = lists.map { UInt64($0.count) } + lists.joined() + [autoLeave ? 1 : 0]
    return numbers.flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
  }

  /// Nil if the bytes are malformed.
  package init?(bytes: UnsafeRawBufferPointer) {
    guard bytes.count % 8 == 0, bytes.count >= 40 else { return nil }
    var numbers = stride(from: 0, to: bytes.count, by: 8).map { start in
      (0..<8).reduce(UInt64(0)) { $0 << 8 | UInt64(bytes[start + $1]) }
    }[...]
    let counts = numbers.prefix(4)
    numbers = numbers.dropFirst(4)
    guard counts.allSatisfy({ $0 < 1000 }), counts.reduce(1, +) == numbers.count else { return nil }
    let lists = counts.map { count in
      defer { numbers = numbers.dropFirst(Int(count)) }
      return Array(numbers.prefix(Int(count)))
    }
    self.init(
      voters: lists[0], votersOutgoing: lists[1], learners: lists[2], learnersNext: lists[3],
      autoLeave: numbers.first == 1)
  }
}
