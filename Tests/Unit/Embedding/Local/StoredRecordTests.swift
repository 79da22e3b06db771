// The decoder of local reads agrees with MVCC, whose code it does not share.

import NeedletailLocal
import TestSupport
import Testing

@testable import NeedletailMVCC

struct StoredRecordTests {
  @Test func theLocalStoreAndTheServerAgreeOnTheFormatVersionAndMetadataPositions() {
    #expect(Array(LocalView.formats) == StoreFormat.allCases.map(\.rawValue))
    #expect(LocalView.formatWord == StoreWord.format && LocalView.revisionWord == StoreWord.revision)
  }

  @Test(arguments: seeds(1)) func theLocalStoreAndTheServerDecodeValidAndCorruptKeyValueRecordsAlike(seed: UInt64) {
    var random = SeededGenerator(seed)
    var disagreements: [[UInt8]] = []
    for _ in 0..<2000 {
      let record = generate(&random)
      var changed = record
      changed[random.below(record.count)] = UInt8(random.below(256))
      #expect(record.withUnsafeBytes { StoredRecord($0) != nil })
      let variants = [record, changed, Array(record.prefix(random.below(record.count))), record + random.bytes(2)]
      disagreements += variants.filter { !$0.withUnsafeBytes(agree) }
    }
    #expect(disagreements.first == nil)
  }

  /// Covers every length of header and of varint.
  private func generate(_ random: inout SeededGenerator) -> [UInt8] {
    let links = random.below(VersionHeader.maxLinks + 1)
    let header = random.chance(30) ? [0] : [0x80 + UInt8(links)] + random.bytes(8 + links * VersionHeader.linkSize)
    let numbers = (0..<4).map { _ in random.next() >> UInt64(random.below(70)) }
    return header
      + random.bytes(random.pick([0, 1, 127, 128, 300])).withUnsafeBytes { value in
        let fields = RecordFields(
          createRevision: numbers[0], modRevision: numbers[1], version: numbers[2], value: value, lease: numbers[3])
        var bytes = [UInt8](repeating: 0, count: fields.encodedSize(keysOnly: false))
        bytes.withUnsafeMutableBytes { _ = fields.write($0.baseAddress!, keysOnly: false) }
        return bytes
      }
  }

  private func agree(on record: UnsafeRawBufferPointer) -> Bool {
    let (ours, theirs) = (StoredRecord(record), try? RecordFields(Version(record: record).fields))
    guard let ours, let theirs else { return ours == nil && theirs == nil }
    return ours.value.elementsEqual(theirs.value)
      && [ours.createRevision, ours.modRevision, ours.version, ours.lease].map(UInt64.init(bitPattern:))
        == [theirs.createRevision, theirs.modRevision, theirs.version, theirs.lease]
  }
}
