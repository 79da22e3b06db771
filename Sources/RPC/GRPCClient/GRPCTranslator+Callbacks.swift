// nghttp2's callbacks. Their last argument is the translator, which outlives its session.

import CNghttp2

extension GRPCTranslator {
  private static func of(_ pointer: UnsafeMutableRawPointer?) -> GRPCTranslator? {
    pointer.map { Unmanaged<GRPCTranslator>.fromOpaque($0).takeUnretainedValue() }
  }

  static func install(_ callbacks: OpaquePointer?) {
    nghttp2_session_callbacks_set_on_header_callback(callbacks) { _, frame, name, nameCount, value, count, _, owner in
      guard let id = frame?.pointee.hd.stream_id else { return 0 }
      let name = String(decoding: UnsafeRawBufferPointer(start: name, count: nameCount), as: UTF8.self)
      GRPCTranslator.of(owner)?.calls[id]?.status.note(name, UnsafeRawBufferPointer(start: value, count: count))
      return 0
    }
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { _, _, id, data, count, owner in
      GRPCTranslator.of(owner)?.received(UnsafeRawBufferPointer(start: data, count: count), on: id)
      return 0
    }
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, owner in
      guard let frame else { return 0 }
      let header = frame.pointee.hd
      switch UInt32(header.type) {
      case NGHTTP2_SETTINGS.rawValue: GRPCTranslator.of(owner)?.receivedSettings()
      case NGHTTP2_GOAWAY.rawValue: GRPCTranslator.of(owner)?.receivedGoAway(last: frame.pointee.goaway.last_stream_id)
      case NGHTTP2_HEADERS.rawValue, NGHTTP2_DATA.rawValue:
        guard UInt32(header.flags) & NGHTTP2_FLAG_END_STREAM.rawValue != 0 else { break }
        GRPCTranslator.of(owner)?.receivedEnd(of: header.stream_id)
      default: break
      }
      return 0
    }
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { _, id, code, owner in
      GRPCTranslator.of(owner)?.closed(id, code: code)
      return 0
    }
  }

  static let readRequest: nghttp2_data_source_read_callback = { _, id, room, size, flags, _, owner in
    if GRPCTranslator.of(owner)?.closing.contains(id) == true {
      flags?.pointee |= NGHTTP2_DATA_FLAG_EOF.rawValue
      return 0
    }
    // Any other call that has ended sends nothing more, and its reset is already queued.
    guard let call = GRPCTranslator.of(owner)?.calls[id] else { return Int(NGHTTP2_ERR_DEFERRED.rawValue) }
    let (count, isLast) = call.fill(UnsafeMutableRawBufferPointer(start: room, count: size))
    if isLast { flags?.pointee |= NGHTTP2_DATA_FLAG_EOF.rawValue }
    return count > 0 || isLast ? count : Int(NGHTTP2_ERR_DEFERRED.rawValue)
  }
}
