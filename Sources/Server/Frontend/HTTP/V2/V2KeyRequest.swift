// A parsed request for /v2/keys. Fields are validated in etcd's order, because the first error determines the response.
import NeedletailMVCC
import NeedletailServices

enum V2KeyRequest {
  static let methods = ["HEAD", "GET", "PUT", "POST", "DELETE"]

  /// `isQuorum` makes the read linearizable.
  case get(V2Query, isQuorum: Bool)
  case watch(V2Watch)
  /// With `isSilent`, the response contains only the action.
  case change(V2Command, isSilent: Bool)

  /// `method` is one of `methods`.
  init(_ method: String, _ path: V2Path, _ form: V2Form, now_ns: Int64) throws(V2Failure) {
    let fields = try Fields(method, form)
    switch method {
    case "GET", "HEAD":
      guard fields.waits else {
        self = .get(V2Query(path, isRecursive: fields.isRecursive, now_ns: now_ns), isQuorum: fields.isQuorum)
        return
      }
      var watch = V2Watch(path)
      watch.isRecursive = fields.isRecursive
      watch.isStream = fields.isStream
      watch.index = fields.waitIndex
      self = .watch(watch)
    default:
      var command = V2Command(fields.action(method), path, now_ns: now_ns)
      command.value = form.value("value") ?? []
      command.isDirectory = fields.isDirectory
      command.isRecursive = fields.isRecursive
      command.prevValue = fields.prevValue
      command.prevIndex = fields.prevIndex
      command.isRefresh = fields.isRefresh
      if let ttl = fields.ttl { command.expiration_ns = V2KeyRequest.time(now_ns, in: ttl) }
      self = .change(command, isSilent: fields.isSilent)
    }
  }

  /// The expiration time, clamped to the largest `Int64`, which is in the year 2262.
  private static func time(_ now_ns: Int64, in seconds: UInt64) -> Int64 {
    let (span, isLong) = Int64(clamping: seconds).multipliedReportingOverflow(by: 1_000_000_000)
    let (time, isLate) = now_ns.addingReportingOverflow(span)
    return isLong || isLate ? .max : time
  }
}

private struct Fields {
  let prevIndex: UInt64
  let waitIndex: UInt64
  let isRecursive: Bool
  let waits: Bool
  let isDirectory: Bool
  let isQuorum: Bool
  let isStream: Bool
  let prevValue: [UInt8]
  let isSilent: Bool
  let ttl: UInt64?
  let prevExist: Bool?
  let isRefresh: Bool

  init(_ method: String, _ form: V2Form) throws(V2Failure) {
    prevIndex = try form.number("prevIndex", .badIndex) ?? 0
    waitIndex = try form.number("waitIndex", .badIndex) ?? 0
    isRecursive = try form.flag("recursive") ?? false
    // Directories are always sorted.
    _ = try form.flag("sorted")
    waits = try form.flag("wait") ?? false
    isDirectory = try form.flag("dir") ?? false
    isQuorum = try form.flag("quorum") ?? false
    isStream = try form.flag("stream") ?? false
    guard !waits || method == "GET" else {
      throw V2Failure(.invalidField, "\"wait\" can only be used with GET requests")
    }
    prevValue = form.value("prevValue") ?? []
    guard form.value("prevValue") == nil || !prevValue.isEmpty else {
      throw V2Failure(.prevValueRequired, "\"prevValue\" cannot be empty")
    }
    isSilent = try form.flag("noValueOnSuccess") ?? false
    ttl = form.value("ttl")?.isEmpty == false ? try form.number("ttl", .badTTL) : nil
    prevExist = try form.flag("prevExist", isQuoted: false)
    isRefresh = try form.flag("refresh", isQuoted: false) ?? false
    guard isRefresh else { return }
    guard form.value("value")?.isEmpty != false else {
      throw V2Failure(.valueOnRefresh, "A value was provided on a refresh")
    }
    guard ttl != nil else { throw V2Failure(.ttlRequired, "No TTL value set") }
  }

  func action(_ method: String) -> V2Command.Action {
    let compares = prevIndex > 0 || !prevValue.isEmpty
    switch (method, prevExist) {
    case ("POST", _): return .createInOrder
    case ("DELETE", _): return compares ? .compareAndDelete : .delete
    case (_, false?): return .create
    case (_, true?): return compares ? .compareAndSwap : .update
    case (_, nil): return compares ? .compareAndSwap : .set
    }
  }
}
