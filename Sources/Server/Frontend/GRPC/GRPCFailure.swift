// Errors for malformed requests, with the texts of grpc-go.
import NeedletailMessages

enum GRPCFailure {
  /// The client ended its request without a message, or in the middle of one.
  static let empty = StatusError(.unknown, "EOF")
  static let cut = StatusError(.internal, "unexpected EOF")
  static let unexpectedCompression = StatusError(
    .internal, "grpc: compressed flag set with identity or empty encoding")
  static let unknownCompression = StatusError(
    .unimplemented, "grpc: Decompressor is not installed for grpc-encoding")
  static let badCompression = StatusError(
    .internal, "grpc: failed to decompress the received message: gzip: invalid data")

  static func tooLargeDecompressed(_ limit: Int) -> StatusError {
    StatusError(.resourceExhausted, "grpc: received message after decompression larger than max \(limit)")
  }
}
