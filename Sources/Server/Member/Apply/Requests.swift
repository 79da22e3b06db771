// Converts etcd's requests to the store's commands and queries. Keys and values are not copied.
import NeedletailMVCC
import NeedletailMessages

extension PutCommand {
  package init(_ request: PutRequestView) {
    self.init(key: request.key, value: request.value)
    lease = request.lease
    prevKV = request.prevKV
    ignoreValue = request.ignoreValue
    ignoreLease = request.ignoreLease
  }
}

extension DeleteRangeCommand {
  package init(_ request: DeleteRangeRequestView) {
    self.init(key: request.key, rangeEnd: request.rangeEnd)
    prevKV = request.prevKV
  }
}

extension RangeQuery {
  /// Nil if the sort options are invalid.
  package init?(_ request: RangeRequestView) {
    guard let order = request.sortOrder, let target = request.sortTarget else { return nil }
    self.init(key: request.key, rangeEnd: request.rangeEnd)
    self.order = order
    self.target = target
    limit = request.limit
    revision = request.revision
    isSerializable = request.serializable
    keysOnly = request.keysOnly
    countOnly = request.countOnly
    minModRevision = request.minModRevision
    maxModRevision = request.maxModRevision
    minCreateRevision = request.minCreateRevision
    maxCreateRevision = request.maxCreateRevision
  }
}

extension Transaction {
  /// The parser rejects deeper nesting, so that a request cannot overflow the stack.
  private static let depthMax = 256

  /// `body` must outlive the transaction. `partsMax` limits comparisons and operations, including nested ones. An empty
  /// part takes four bytes in the request but hundreds once parsed, so parts are counted before they are allocated.
  package init(parsing body: UnsafeRawBufferPointer, partsMax: Int = .max) throws(ProtoError) {
    var partsLeft = partsMax
    try self.init(body, depth: 1, &partsLeft)
  }

  private init(_ body: UnsafeRawBufferPointer, depth: Int, _ partsLeft: inout Int) throws(ProtoError) {
    guard depth <= Transaction.depthMax else { throw .nestedTooDeeply }
    self.init()
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      if 1...3 ~= tag.field {
        guard partsLeft > 0 else { throw .tooManyParts }
        partsLeft -= 1
      }
      switch tag.field {
      case 1: comparisons.append(try Comparison(parsing: reader.bytes(tag)))
      case 2: success.append(try Transaction.operation(reader.bytes(tag), depth: depth, &partsLeft))
      case 3: failure.append(try Transaction.operation(reader.bytes(tag), depth: depth, &partsLeft))
      default: try reader.skip(tag)
      }
    }
  }

  /// Parses a RequestOp. It is a oneof of four requests, so the last one wins.
  private static func operation(
    _ body: UnsafeRawBufferPointer, depth: Int, _ partsLeft: inout Int
  ) throws(ProtoError) -> Operation {
    var operation = Operation.none
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: operation = .range(RangeQuery(part: try RangeRequestView(reader.bytes(tag))))
      case 2: operation = .put(PutCommand(try PutRequestView(reader.bytes(tag))))
      case 3: operation = .deleteRange(DeleteRangeCommand(try DeleteRangeRequestView(reader.bytes(tag))))
      case 4: operation = .transaction(try Transaction(reader.bytes(tag), depth: depth + 1, &partsLeft))
      default: try reader.skip(tag)
      }
    }
    return operation
  }
}

extension Comparison {
  /// Parses etcd's Compare. The operand is a oneof: the last one wins, and it is used only if it matches the target.
  package init(parsing body: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init(key: UnsafeRawBufferPointer(start: nil, count: 0))
    var given: CompareTarget?
    var givenNumber: Int64 = 0
    var givenValue = UnsafeRawBufferPointer(start: nil, count: 0)
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: relation = CompareResult(rawValue: try reader.enumeration(tag))
      case 2: target = CompareTarget(rawValue: try reader.enumeration(tag))
      case 3: key = try reader.bytes(tag)
      case 4, 5, 6, 8:
        given = tag.field == 4 ? .version : tag.field == 5 ? .create : tag.field == 6 ? .mod : .lease
        givenNumber = try reader.int64(tag)
      case 7:
        given = .value
        givenValue = try reader.bytes(tag)
      case 64: rangeEnd = try reader.bytes(tag)
      default: try reader.skip(tag)
      }
    }
    guard given == target else { return }
    number = givenNumber
    value = givenValue
  }
}

extension RangeQuery {
  /// A range inside a transaction. Invalid sort options are rejected later, by validation.
  init(part request: RangeRequestView) {
    if let query = RangeQuery(request) {
      self = query
    } else {
      self.init(key: request.key, rangeEnd: request.rangeEnd)
      hasValidSort = false
    }
  }
}
