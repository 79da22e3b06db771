// Command failures: a message on standard error, and the exit status that etcdctl would use.

import NeedletailClient

/// etcdctl's exit statuses.
enum ExitStatus {
  static let failure: Int32 = 1
  static let badConnection: Int32 = 2
  /// txn or watch read an invalid request from standard input.
  static let invalidInput: Int32 = 3
  /// An unknown flag value, or an output format that the command does not support.
  static let badFeature: Int32 = 4
  static let interrupted: Int32 = 5
  static let io: Int32 = 6
  static let badArguments: Int32 = 128
}

enum Failure: Error {
  /// The command line is invalid. The message refers to the command's help.
  case usage(String, Command)
  /// Any other failure.
  case message(String, status: Int32 = ExitStatus.failure)
  /// The error has already been printed.
  case reported(status: Int32 = ExitStatus.failure)

  static func arguments(_ why: String) -> Failure { .message(why, status: ExitStatus.badArguments) }
  static func input(_ why: String) -> Failure { .message(why, status: ExitStatus.invalidInput) }
  static func feature(_ why: String) -> Failure { .message(why, status: ExitStatus.badFeature) }

  static func client(_ error: ClientError) -> Failure {
    switch error {
    case .unreachable: .message(error.description, status: ExitStatus.badConnection)
    case .invalidEndpoint: .arguments(error.description)
    // etcdctl reports a failed login as a connection failure.
    case .server(.authenticationFailed): .message(error.description, status: ExitStatus.badConnection)
    default: .message(error.description)
    }
  }

  static func badFlag(_ name: FlagName, _ text: [UInt8], _ why: String) -> Failure {
    .message("invalid argument \"\(String(decoding: text, as: UTF8.self))\" for \"--\(name)\" flag: \(why)")
  }

  /// Appends a line to the message, such as the state in which the command has left the data.
  func adding(_ line: String) -> Failure {
    guard case .message(let why, let status) = self else { return self }
    return .message("\(why)\n\(line)", status: status)
  }

  var status: Int32 {
    switch self {
    case .usage: ExitStatus.failure
    case .message(_, let status), .reported(let status): status
    }
  }
}
