// alarm list, alarm disarm.

import NeedletailClient
import NeedletailMessages

extension Command {
  static let alarmList = Command(
    words: ["alarm", "list"], usage: "", summary: "Lists all alarms"
  ) { line throws(Failure) in try AlarmCommand.list(line) }

  static let alarmDisarm = Command(
    words: ["alarm", "disarm"], usage: "", summary: "Disarms all alarms"
  ) { line throws(Failure) in try AlarmCommand.disarm(line) }
}

enum AlarmCommand {
  static func list(_ line: ParsedLine) throws(Failure) {
    guard line.arguments.isEmpty else { throw .arguments("alarm list command accepts no arguments") }
    let options = try options(line)
    let client = options.makeClient()
    do {
      let response = try client.alarms()
      if !options.printsProtobuf(of: client) { AlarmOutput(format: options.format).show(response, hasHeader: true) }
    } catch {
      throw .client(error)
    }
  }

  /// Lists the alarms and disarms them one by one, as etcdctl does.
  static func disarm(_ line: ParsedLine) throws(Failure) {
    guard line.arguments.isEmpty else { throw .arguments("alarm disarm command accepts no arguments") }
    let options = try options(line)
    let client = options.makeClient()
    var all = AlarmResponse()
    do {
      for alarm in try client.alarms().alarms { all.alarms += try client.disarm(alarm).alarms }
    } catch {
      throw .client(error)
    }
    guard !options.isProtobuf else {
      // Drop the empty header's tag and length.
      return StandardOutput.write { out in all.encoded().dropFirst(2).withUnsafeBytes { out.append($0) } }
    }
    AlarmOutput(format: options.format).show(all, hasHeader: false)
  }

  private static func options(_ line: ParsedLine) throws(Failure) -> GlobalOptions {
    let options = try GlobalOptions(line, protobuf: true)
    if options.format == .table { throw KeyValueOutput.noTable }
    return options
  }
}

/// The formats of etcdctl 3.4. The responses of `alarm disarm` are merged and have no header.
struct AlarmOutput {
  let format: OutputFormat

  func show(_ response: AlarmResponse, hasHeader: Bool) {
    switch format {
    case .json:
      StandardOutput.writeLine { out in
        var object = JSONObject()
        if hasHeader { object.member("header", &out) { JSONMessages.header(response.header, &$0) } }
        if !response.alarms.isEmpty {
          object.member("alarms", &out) { out in
            JSONText.array(response.alarms, &out) { alarm, out in AlarmOutput.json(alarm, &out) }
          }
        }
        object.close(&out)
      }
    case .fields:
      if hasHeader { FieldLines.header(response.header) }
      for alarm in response.alarms {
        StandardOutput.write("\"MemberID\" : \(alarm.memberID)\n\"AlarmType\" : \(alarm.name)\n\n")
      }
    default:
      for alarm in response.alarms { StandardOutput.write("\(alarm)\n") }
    }
  }

  private static func json(_ alarm: AlarmMember, _ out: inout OutBuffer) {
    var object = JSONObject()
    object.number("memberID", alarm.memberID, &out)
    object.number("alarm", Int64(alarm.alarm), &out)
    object.close(&out)
  }
}
