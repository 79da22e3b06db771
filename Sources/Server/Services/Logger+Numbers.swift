// Marks a log field as a number, which the JSON log writes without quotes. Keys and IDs are strings, even if they consist of
// digits.
import Logging

extension Logger.MetadataValue {
  package static func number(_ value: some BinaryInteger & Sendable) -> Self { .stringConvertible(value) }
}
