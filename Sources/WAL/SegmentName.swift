import NeedletailSystem

/// File names in the log's directory:
///   0000000000000007.wal            segment of generation 7
///   spare-000000000000000c          a full-size file without live data, to be renamed to a segment
///   fill-000000000000000d.tmp       a spare being filled; removed on open
///   torn-0000000000000007-8192      the tail that recovery truncated from segment 7 at that offset
///   term                            see `TermFile`
func segmentName(_ generation: UInt64) -> String { hex(generation) + ".wal" }
func spareName(_ number: UInt64) -> String { "spare-" + hex(number) }
func fillName(_ number: UInt64) -> String { "fill-" + hex(number) + ".tmp" }
func tornName(_ generation: UInt64, _ offset: UInt64) -> String { "torn-\(hex(generation))-\(offset)" }

func segmentGeneration(_ name: String) -> UInt64? {
  name.hasSuffix(".wal") ? number(name.dropLast(4)) : nil
}
func spareNumber(_ name: String) -> UInt64? {
  name.hasPrefix("spare-") ? number(name.dropFirst(6)) : nil
}
func fillNumber(_ name: String) -> UInt64? {
  name.hasPrefix("fill-") && name.hasSuffix(".tmp") ? number(name.dropFirst(5).dropLast(4)) : nil
}

private func hex(_ value: UInt64) -> String { zeroPadded(value, to: 16, radix: 16) }

private func number(_ digits: Substring) -> UInt64? {
  guard digits.utf8.count == 16, digits.allSatisfy({ $0.isHexDigit && !$0.isUppercase }) else { return nil }
  return UInt64(digits, radix: 16)
}
