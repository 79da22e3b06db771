// The log's line formats.
import Glibc
import Logging
import NeedletailServer
import NeedletailServices
import Testing

@Suite struct LineLogTests {
  @Test(arguments: LogFormat.allCases) func controlCharactersInLogFieldsAreEscaped(_ format: LogFormat) throws {
    var ends: [Int32] = [0, 0]
    try #require(pipe(&ends) == 0)
    defer { for end in ends { close(end) } }
    let handler = LineLog(level: .info, format: format, outputs: [ends[1]])
    Logger(label: "test") { _ in handler }.info("event", metadata: ["key": "a\tb\r\n\u{1}\"é"])
    var bytes = [UInt8](repeating: 0, count: 1_024)
    let count = read(ends[0], &bytes, 1_024)
    let value = #""a\tb\r\n\u0001\"é""#
    let end = format == .json ? "\"key\":\(value)}\n" : " key=\(value)\n"
    #expect(String(decoding: bytes.prefix(max(0, count)), as: UTF8.self).hasSuffix(end))
  }

  @Test func theJSONLogWritesNumbersByTheirTypeAndNotByTheirText() throws {
    var ends: [Int32] = [0, 0]
    try #require(pipe(&ends) == 0)
    defer { for end in ends { close(end) } }
    let handler = LineLog(level: .info, format: .json, outputs: [ends[1]])
    let fields: Logger.Metadata = ["a": .number(-7), "b": "7", "c": .stringConvertible("7"), "d": .number(UInt64.max)]
    Logger(label: "test") { _ in handler }.info("event", metadata: fields)
    var bytes = [UInt8](repeating: 0, count: 1_024)
    let count = read(ends[0], &bytes, 1_024)
    let line = String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
    #expect(line.hasSuffix(#""a":-7,"b":"7","c":"7","d":18446744073709551615}"# + "\n"))
  }
}
