// libyaml's event parser.
import CYAML

struct YAMLEvent {
  enum Kind: Equatable {
    /// Nil for YAML's null.
    case scalar(String?)
    /// An unquoted `<<`.
    case mergeKey
    case alias(String)
    case sequenceStart, sequenceEnd, mappingStart, mappingEnd
    case streamStart, streamEnd, documentStart, documentEnd
  }

  let kind: Kind
  let anchor: String?
  let line: Int
}

/// libyaml's parser, one event at a time. The bytes given to `read` must outlive it.
struct YAMLEvents {
  /// Heap-allocated, because the parser holds pointers to itself.
  private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
  private var input = UnsafeBufferPointer<UInt8>(start: nil, count: 0)

  mutating func begin() -> Bool {
    parser.initialize(to: yaml_parser_t())
    return yaml_parser_initialize(parser) != 0
  }

  mutating func read(_ bytes: UnsafeBufferPointer<UInt8>) {
    input = bytes
    yaml_parser_set_input_string(parser, bytes.baseAddress, bytes.count)
  }

  mutating func end() {
    yaml_parser_delete(parser)
    parser.deallocate()
  }

  mutating func next() throws(YAMLError) -> YAMLEvent {
    var event = yaml_event_t()
    guard yaml_parser_parse(parser, &event) != 0 else { throw failure }
    defer { yaml_event_delete(&event) }
    let anchor: UnsafeMutablePointer<UInt8>? =
      switch event.type {
      case YAML_SCALAR_EVENT: event.data.scalar.anchor
      case YAML_SEQUENCE_START_EVENT: event.data.sequence_start.anchor
      case YAML_MAPPING_START_EVENT: event.data.mapping_start.anchor
      default: nil
      }
    return YAMLEvent(
      kind: Self.kind(event), anchor: anchor.map { String(cString: $0) }, line: event.start_mark.line + 1)
  }

  private static func kind(_ event: yaml_event_t) -> YAMLEvent.Kind {
    switch event.type {
    case YAML_SCALAR_EVENT: scalar(event)
    case YAML_ALIAS_EVENT: .alias(String(cString: event.data.alias.anchor))
    case YAML_SEQUENCE_START_EVENT: .sequenceStart
    case YAML_SEQUENCE_END_EVENT: .sequenceEnd
    case YAML_MAPPING_START_EVENT: .mappingStart
    case YAML_MAPPING_END_EVENT: .mappingEnd
    case YAML_DOCUMENT_START_EVENT: .documentStart
    case YAML_DOCUMENT_END_EVENT: .documentEnd
    case YAML_STREAM_START_EVENT: .streamStart
    default: .streamEnd
    }
  }

  /// Null and the merge key are special only without quotes.
  private static func scalar(_ event: yaml_event_t) -> YAMLEvent.Kind {
    let scalar = event.data.scalar
    let text = String(decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length), as: UTF8.self)
    guard scalar.style == YAML_PLAIN_SCALAR_STYLE else { return .scalar(text) }
    if text == "<<" { return .mergeKey }
    return .scalar(["", "~", "null", "Null", "NULL"].contains(text) ? nil : text)
  }

  private var failure: YAMLError {
    let state = parser.pointee
    var cause = state.problem.map { String(cString: $0) } ?? "out of memory"
    var line = state.problem_mark.line + 1
    if state.error == YAML_READER_ERROR {
      // For an encoding error libyaml reports only a byte offset.
      line = self.line(atOffset: state.problem_offset)
      cause += "; save the file as UTF-8 text"
    } else if state.error == YAML_SCANNER_ERROR, state.unread > 0, state.buffer.pointer.pointee == UInt8(ascii: "\t") {
      cause += "; replace the tab with spaces"
    } else if let context = state.context, state.context_mark.line + 1 < line {
      cause += " (\(String(cString: context)) that starts in line \(state.context_mark.line + 1))"
    }
    return YAMLError(description: "yaml: line \(line): \(cause)")
  }

  private func line(atOffset offset: Int) -> Int {
    let newline: [UInt8] =
      switch parser.pointee.encoding {
      case YAML_UTF16LE_ENCODING: [10, 0]
      case YAML_UTF16BE_ENCODING: [0, 10]
      default: [10]
      }
    let starts = stride(from: 0, through: min(offset, input.count) - newline.count, by: newline.count)
    return 1 + starts.count { input[$0...].starts(with: newline) }
  }
}
