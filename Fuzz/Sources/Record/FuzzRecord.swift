// Records of a replica's store: the decoder of local reads accepts exactly what MVCC accepts, with the same fields.

@testable import NeedletailLocal
@testable import NeedletailMVCC

func fuzzRecord(_ bytes: UnsafeRawBufferPointer) {
  compareDecoders(bytes)
  var input = Input(bytes)
  var record: [UInt8] = [0]
  for tag: UInt8 in [0x10, 0x18, 0x20] {
    record += [tag] + input.take(Int(input.byte() % 11)).map { $0 | 0x80 } + [input.byte() & 0x7f]
  }
  (record + input.rest()).withUnsafeBytes(compareDecoders)
}

private func compareDecoders(_ record: UnsafeRawBufferPointer) {
  let (ours, theirs) = (StoredRecord(record), try? RecordFields(Version(record: record).fields))
  guard let ours, let theirs else { return precondition(ours == nil && theirs == nil, "only one decoder accepts") }
  let numbers = [ours.createRevision, ours.modRevision, ours.version, ours.lease].map(UInt64.init(bitPattern:))
  precondition(numbers == [theirs.createRevision, theirs.modRevision, theirs.version, theirs.lease], "other numbers")
  precondition(ours.value.elementsEqual(theirs.value), "another value")
}
