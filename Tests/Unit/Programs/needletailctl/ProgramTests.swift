// Runs the binary against a fake server, and checks standard output, standard error and the exit status. The expected
// texts are those of etcdctl 3.4.23 for the same calls.

import FakeServer
import Foundation
import NeedletailClient
import NeedletailTransport
import TestSupport
import Testing

struct Outcome {
  let status: Int32
  let output: String
  let errors: String
}

/// The path of the binary, which is in the test binary's directory.
var programPath: String {
  let folder = URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path
  let candidates = [folder, Bundle.main.bundlePath]
  return candidates.map { $0 + "/needletailctl" }.first { FileManager.default.isExecutableFile(atPath: $0) }
    ?? "needletailctl-is-not-built"
}

func run(
  _ server: FakeServer?, _ arguments: [String], input: Data = Data(), environment: [String: String] = [:]
) throws -> Outcome {
  let process = Process()
  process.executableURL = URL(fileURLWithPath: programPath)
  process.arguments = arguments + (server.map { ["--endpoints", $0.endpoint.text] } ?? [])
  process.environment = environment
  let (stdin, stdout, stderr) = (Pipe(), Pipe(), Pipe())
  process.standardInput = stdin
  process.standardOutput = stdout
  process.standardError = stderr
  try process.run()
  try stdin.fileHandleForWriting.write(contentsOf: input)
  try stdin.fileHandleForWriting.close()
  let output = stdout.fileHandleForReading.readDataToEndOfFile()
  let errors = stderr.fileHandleForReading.readDataToEndOfFile()
  process.waitUntilExit()
  // After a crash, `terminationStatus` is the signal's number, which a test could take for an exit status.
  try #require(
    process.terminationReason == .exit,
    "needletailctl was killed by signal \(process.terminationStatus): \(String(decoding: errors, as: UTF8.self))")
  return Outcome(
    status: process.terminationStatus, output: String(decoding: output, as: UTF8.self),
    errors: String(decoding: errors, as: UTF8.self))
}

func run(_ server: FakeServer?, _ arguments: String..., input: String = "") throws -> Outcome {
  try run(server, arguments, input: Data(input.utf8))
}

let headerJSON = #""header":{"cluster_id":193,"member_id":17,"revision":"#

/// Only the server's thread uses it.
private final class Counter: @unchecked Sendable {
  private var count = 0

  func next() -> Int {
    count += 1
    return count
  }
}

@Suite(.serialized) struct ProgramTests {
  @Test func putGetAndDelPrintEtcdctlsOutput() throws {
    let server = try FakeServer()
    defer { server.stop() }
    #expect(try run(server, "put", "foo", "bar").output == "OK\n")
    #expect(try run(server, "put", "foo", "baz", "--prev-kv").output == "OK\nfoo\nbar\n")
    #expect(try run(server, "put", "fromin", input: "stdin value\n").output == "OK\n")
    #expect(try run(server, "get", "foo").output == "foo\nbaz\n")
    #expect(try run(server, "get", "f", "--prefix").output == "foo\nbaz\nfromin\nstdin value\n\n")
    #expect(try run(server, "get", "f", "g", "--limit", "1").output == "foo\nbaz\n")
    #expect(try run(server, "get", "foo", "--hex").output == "\\x66\\x6f\\x6f\n\\x62\\x61\\x7a\n")
    #expect(try run(server, "get", "", "--prefix", "--keys-only").output == "foo\n\nfromin\n\n")
    #expect(try run(server, "get", "", "--from-key", "--print-value-only").output == "baz\nstdin value\n\n")
    #expect(try run(server, "get", "f", "--prefix", "--count-only").output == "2\n")
    #expect(try run(server, "get", "nokey").output == "")
    #expect(try run(server, "del", "foo", "--prev-kv").output == "1\nfoo\nbaz\n")
    #expect(try run(server, "del", "nokey").output == "0\n")
    #expect(try run(server, "del", "", "--prefix").output == "1\n")
  }

  @Test func jsonOutputMatchesEtcdctls() throws {
    let server = try FakeServer()
    defer { server.stop() }
    #expect(
      try run(server, "put", "foo", "bar", "-w", "json").output == "{\(headerJSON)2,\"raft_term\":2}}\n")
    #expect(
      try run(server, "put", "foo", "baz", "-w", "json", "--prev-kv").output
        == "{\(headerJSON)3,\"raft_term\":2},"
        + #""prev_kv":{"key":"Zm9v","create_revision":2,"mod_revision":2,"version":1,"value":"YmFy"}}"# + "\n")
    _ = try run(server, "put", "fop", "")
    #expect(
      try run(server, "get", "f", "g", "--limit", "1", "-w", "json").output
        == "{\(headerJSON)4,\"raft_term\":2},"
        + #""kvs":[{"key":"Zm9v","create_revision":2,"mod_revision":3,"version":2,"value":"YmF6"}],"#
        + "\"more\":true,\"count\":2}\n")
    #expect(
      try run(server, "get", "f", "--prefix", "--keys-only", "-w", "json").output
        == "{\(headerJSON)4,\"raft_term\":2},"
        + #""kvs":[{"key":"Zm9v","create_revision":2,"mod_revision":3,"version":2},"#
        + #"{"key":"Zm9w","create_revision":4,"mod_revision":4,"version":1}],"count":2}"# + "\n")
    #expect(
      try run(server, "get", "f", "--prefix", "--count-only", "-w", "json").output
        == "{\(headerJSON)4,\"raft_term\":2},\"count\":2}\n")
    #expect(try run(server, "get", "nokey", "-w", "json").output == "{\(headerJSON)4,\"raft_term\":2}}\n")
    #expect(
      try run(server, "del", "foo", "-w", "json", "--prev-kv").output
        == "{\(headerJSON)5,\"raft_term\":2},\"deleted\":1,"
        + #""prev_kvs":[{"key":"Zm9v","create_revision":2,"mod_revision":3,"version":2,"value":"YmF6"}]}"# + "\n")
  }

  @Test func putGetAndDelPrintTheSameTextAsEtcdctlInTheFieldsOutputFormat() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let header = "\"ClusterID\" : 193\n\"MemberID\" : 17\n\"Revision\" : 2\n\"RaftTerm\" : 2\n"
    #expect(try run(server, "put", "foo", "a\nb", "-w", "fields").output == header)
    #expect(
      try run(server, "get", "foo", "-w", "fields").output
        == header + "\"Key\" : \"foo\"\n\"CreateRevision\" : 2\n\"ModRevision\" : 2\n\"Version\" : 1\n"
        + "\"Value\" : \"a\\nb\"\n\"Lease\" : 0\n\"More\" : false\n\"Count\" : 1\n")
    #expect(
      try run(server, "del", "foo", "--prev-kv", "-w", "fields").output
        == header.replacingOccurrences(of: "\"Revision\" : 2", with: "\"Revision\" : 3")
        + "\"Deleted\" : 1\n\"PrevKey\" : \"foo\"\n\"PrevCreateRevision\" : 2\n\"PrevModRevision\" : 2\n"
        + "\"PrevVersion\" : 1\n\"PrevValue\" : \"a\\nb\"\n\"PrevLease\" : 0\n")
  }

  @Test func tableOutputIsSupportedForGetAndRejectedForPut() throws {
    let server = try FakeServer()
    defer { server.stop() }
    _ = try run(server, "put", "foo", "a\nb")
    #expect(
      try run(server, "get", "foo", "-w", "table").output == """
        +-----+-------+-----------------+--------------+---------+-------+
        | KEY | VALUE | CREATE REVISION | MOD REVISION | VERSION | LEASE |
        +-----+-------+-----------------+--------------+---------+-------+
        | foo |  a\\nb |               2 |            2 |       1 |     0 |
        +-----+-------+-----------------+--------------+---------+-------+

        """)
    let rejected = try run(server, "put", "foo", "x", "-w", "table")
    #expect(rejected.status == 4 && rejected.errors == "Error: table not supported as output format\n")
    #expect(server.contents[Array("foo".utf8)]?.value == Array("a\nb".utf8))
  }

  @Test func endpointStatusPrintsInTheRequestedFormatAndEndpointHealthFailsOnAnActiveAlarm() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let name = server.endpoint.text
    #expect(
      try run(server, "endpoint", "status").output == "\(name), 11, 0.1.0, 20 kB, true, false, 2, 23, 23, \n")
    #expect(
      try run(server, "endpoint", "status", "-w", "json").output
        == "[{\"Endpoint\":\"\(name)\",\"Status\":{\(headerJSON)1,\"raft_term\":2},"
        + #""version":"0.1.0","dbSize":20480,"leader":17,"raftIndex":23,"raftTerm":2,"raftAppliedIndex":23,"#
        + "\"dbSizeInUse\":16384}}]\n")
    let fields = try run(server, "endpoint", "status", "-w", "fields").output
    #expect(fields.hasSuffix("\"RaftAppliedIndex\" : 23\n\"Errors\" : []\n\"Endpoint\" : \"\(name)\"\n\n"))
    let table = try run(server, "endpoint", "status", "-w", "table").output
    #expect(table.contains("|    ENDPOINT     | ID | VERSION | DB SIZE | IS LEADER |"))
    let ill = try run(server, "endpoint", "health")
    #expect(ill.status == 1)
    #expect(ill.errors.contains("\(name) is unhealthy: failed to commit proposal: Active Alarm(s): NOSPACE"))
  }

  @Test func endpointHealthReportsAHealthyEndpoint() throws {
    let server = try FakeServer(alarms: [])
    defer { server.stop() }
    let name = server.endpoint.text
    let health = try run(server, "endpoint", "health")
    #expect(health.status == 0)
    #expect(health.output.hasPrefix("\(name) is healthy: successfully committed proposal: took = "))
    #expect(health.output.hasSuffix("s\n"))
    let json = try run(server, "endpoint", "health", "-w", "json").output
    #expect(json.hasPrefix("[{\"endpoint\":\"\(name)\",\"health\":true,\"took\":\"") && json.hasSuffix("s\"}]\n"))
  }

  @Test func endpointHashKVPrintsTheHashInTheRequestedFormatAndFailsOnAFutureRevision() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let name = server.endpoint.text
    #expect(try run(server, "endpoint", "hashkv").output == "\(name), 3593804405\n")
    #expect(try run(server, "endpoint", "hashkv", "--rev", "1").output == "\(name), 3593804405\n")
    #expect(
      try run(server, "endpoint", "hashkv", "-w", "json").output
        == "[{\"Endpoint\":\"\(name)\",\"HashKV\":{\(headerJSON)1,\"raft_term\":2},\"hash\":3593804405,\"hash_revision\":1}}]\n"
    )
    #expect(
      try run(server, "endpoint", "hashkv", "-w", "fields").output
        == """
        "ClusterID" : 193
        "MemberID" : 17
        "Revision" : 1
        "RaftTerm" : 2
        "Endpoint" : "\(name)"
        "Hash" : 3593804405


        """)
    #expect(
      try run(server, "endpoint", "hashkv", "-w", "table").output.contains("|    ENDPOINT     |    HASH    |\n"))
    let future = "etcdserver: mvcc: required revision is a future revision"
    let rejected = try run(server, "endpoint", "hashkv", "--rev=99", "-w", "json")
    #expect(rejected.status == 1 && rejected.output == "[]\n")
    #expect(rejected.errors == "Failed to get the hash of endpoint \(name) (\(future))\nError: \(future)\n")
  }

  @Test func checkPerfAndDatascaleFailOnAnUnknownLoadAPrefixWithKeysOrMissingMetrics() throws {
    let server = try FakeServer()
    defer { server.stop() }
    for word in ["perf", "datascale"] {
      let unknown = try run(server, "check", word, "--load", "zz")
      #expect(unknown.status == 4 && unknown.errors == "Error: unknown load option zz\n")
      _ = try run(server, "put", "/used/key", "x")
      let used = try run(server, "check", word, "--prefix", "/used/")
      let words = "prefix \"/used/\" has keys. Delete with `needletailctl del --prefix /used/` first"
      #expect(used.status == 1 && used.errors == "Error: \(words)\n")
    }
    // The fake server has no metrics.
    let blind = try run(server, "check", "datascale")
    #expect(blind.status == 1)
    #expect(
      blind.output == "FAIL: Could not read process_resident_memory_bytes before the put operations.\n")
  }

  @Test func alarmListAndDisarmPrintEtcdctlsOutput() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let lines = "memberID:17 alarm:NOSPACE \nmemberID:5 alarm:CORRUPT \n"
    #expect(try run(server, "alarm", "list").output == lines)
    #expect(try run(server, "alarm", "disarm").output == lines)
    let json = #""alarms":[{"memberID":17,"alarm":1},{"memberID":5,"alarm":2}]}"# + "\n"
    #expect(try run(server, "alarm", "list", "-w", "json").output == "{\(headerJSON)1,\"raft_term\":2}," + json)
    #expect(try run(server, "alarm", "disarm", "-w", "json").output == "{" + json)
    #expect(
      try run(server, "alarm", "list", "-w", "fields").output.hasSuffix(
        "\"RaftTerm\" : 2\n\"MemberID\" : 17\n\"AlarmType\" : NOSPACE\n\n\"MemberID\" : 5\n\"AlarmType\" : CORRUPT\n\n")
    )
    for word in ["list", "disarm"] {
      let table = try run(server, "alarm", word, "-w", "table")
      #expect(table.status == 4 && table.errors == "Error: table not supported as output format\n")
      let arguments = try run(server, "alarm", word, "x")
      #expect(arguments.status == 128 && arguments.errors == "Error: alarm \(word) command accepts no arguments\n")
    }
  }

  @Test func aDeadEndpointFailsEndpointHealthAndStatusButAPutUsesTheLiveOne() throws {
    let (alive, dead) = (try FakeServer(alarms: []), try FakeServer())
    defer { alive.stop() }
    dead.stop()
    let both = ["--endpoints", "\(alive.endpoint),\(dead.endpoint)", "--dial-timeout", "2s"]
    let health = try run(nil, ["endpoint", "health"] + both)
    #expect(health.status == 1)
    #expect(health.output.hasPrefix("\(alive.endpoint) is healthy"))
    #expect(health.errors.contains("\(dead.endpoint) is unhealthy: failed to commit proposal: "))
    #expect(health.errors.hasSuffix("Error: unhealthy cluster\n"))
    let status = try run(nil, ["endpoint", "status"] + both)
    #expect(status.status == 1 && status.output.hasPrefix("\(alive.endpoint), 11,"))
    #expect(status.errors.hasPrefix("Failed to get the status of endpoint \(dead.endpoint) ("))
    // Other commands need only one live endpoint.
    #expect(try run(nil, ["put", "a", "b"] + both).output == "OK\n")
    let lost = try run(nil, ["get", "a", "--endpoints", dead.endpoint.text, "--dial-timeout", "100ms"])
    #expect(lost.status == 2 && lost.errors.contains("connection refused") && lost.output.isEmpty)
  }

  @Test func failedCommandsExitWithStatusOneAndFlagsOverrideEtcdctlEnvironmentVariables() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let empty = try run(server, "get", "")
    #expect(empty.status == 1 && empty.errors == "Error: etcdserver: key is not provided\n")
    let future = try run(server, "get", "a", "--rev", "99")
    #expect(future.errors == "Error: etcdserver: mvcc: required revision is a future revision\n")
    let unknown = try run(nil, "bogus")
    #expect(unknown.status == 1)
    #expect(try run(nil, "get", "--help").output.contains("--print-value-only"))
    #expect(try run(nil, [], environment: [:]).output.contains("COMMANDS:"))
    #expect(try run(nil, "version").output == "needletailctl version: 0.8.0\nAPI version: 3.4\n")
    let environment = ["ETCDCTL_ENDPOINTS": "http://\(server.endpoint)", "ETCDCTL_WRITE_OUT": "json"]
    let seen = try run(nil, ["get", "a"], environment: environment)
    #expect(seen.output == "{\(headerJSON)1,\"raft_term\":2}}\n")
    // A flag overrides an environment variable.
    #expect(try run(nil, ["get", "a", "-w", "simple"], environment: environment).output == "")
  }

  @Test func dumpReproducesTheInputOfLoad() throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { $0.method == .put ? .reverse(count: 50) : .serve }
    let lines = (0..<1_000).map { #"{"key": "k/\#(1_000 + $0)", "value": "\#(String(repeating: "é", count: $0))"}"# }
    let binary = #"{"key64": "//4=", "value64": "AAE="}"#
    let input = lines.joined(separator: "\n") + "\n"
    let loaded = try run(server, "load", "-", input: input)
    #expect(loaded.status == 0 && loaded.output == "loaded 1000\n" && loaded.errors.isEmpty)
    server.onRequest { _ in .serve }
    #expect(try run(server, "load", "-", input: binary).output == "loaded 1\n")
    let dump = try run(server, "dump")
    #expect(dump.output == input + binary + "\n")
    // The dump sends one request for the revision and one for all keys.
    #expect(
      server.received.filter { $0.method == .range || $0.method == .rangeStream }.map(\.method) == [
        .range, .rangeStream,
      ])
    #expect(try run(server, "dump", "--prefix", "k/19").output == lines[900...].joined(separator: "\n") + "\n")
  }

  /// A large get, like a dump, resumes after a lost connection.
  @Test func theGetCommandRetriesAPrefixReadAfterALostConnection() throws {
    let server = try FakeServer()
    defer { server.stop() }
    for i in 0..<9 { _ = try run(server, "put", "k\(i)", "v\(i)") }
    let asked = Counter()
    server.onRequest { request in
      guard request.method == .rangeStream else { return .serve }
      return asked.next() <= 2 ? .hangUp : .serve
    }
    let wanted = (0..<9).map { "k\($0)\nv\($0)\n" }.joined()
    #expect(try run(server, "get", "k", "--prefix").output == wanted)
    #expect(server.received.filter { $0.method == .rangeStream }.count == 3)
    let rejected = try run(server, "get", "k", "--prefix", "--rev", "99")
    #expect(
      rejected.status == 1 && rejected.errors == "Error: etcdserver: mvcc: required revision is a future revision\n")
    // A descending range, and a range whose end precedes its start.
    #expect(try run(server, "get", "k7", "k9", "--order", "DESCEND").output == "k8\nv8\nk7\nv7\n")
    #expect(try run(server, "get", "k9", "k7").output == "")
  }

  @Test func memberCommandsPrintEtcdctlsOutputAndErrors() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let header = #""header":{"cluster_id":193,"member_id":17,"raft_term":2}"#
    let one =
      #"{"ID":17,"name":"default","peerURLs":["http://127.0.0.1:2380","http://[::1]:2380"],"clientURLs":["http://127.0.0.1:2379"]}"#
    let other = #"{"ID":241,"peerURLs":["http://127.0.0.1:2381"],"isLearner":true}"#
    #expect(
      try run(server, "member", "list").output == """
        11, started, default, http://127.0.0.1:2380,http://[::1]:2380, http://127.0.0.1:2379, false
        f1, unstarted, , http://127.0.0.1:2381, , true

        """)
    let json = "{\(header),\"members\":[\(one),\(other)]}\n"
    #expect(try run(server, "member", "list", "-w", "json").output == json)
    let table = try run(server, "member", "list", "-w", "table").output
    #expect(table.contains("| ID |  STATUS   |  NAME   |") && table.contains("| 11 |   started | default |"))
    #expect(
      try run(server, "member", "list", "-w", "fields").output == """
        "ClusterID" : 193
        "MemberID" : 17
        "Revision" : 0
        "RaftTerm" : 2
        "ID" : 17
        "Name" : "default"
        "PeerURL" : "http://127.0.0.1:2380"
        "PeerURL" : "http://[::1]:2380"
        "ClientURL" : "http://127.0.0.1:2379"
        "IsLearner" : false

        "ID" : 241
        "Name" : ""
        "PeerURL" : "http://127.0.0.1:2381"
        "IsLearner" : true


        """)
    #expect(
      try run(server, "member", "update", "11", "--peer-urls=http://127.0.0.1:2380").output
        == "Member 11 updated in cluster c1\n")
    #expect(try run(server, "member", "update", "11", "--peer-urls=http://a:1", "-w", "json").output == json)
    #expect(try run(server, "move-leader", "11").output == "Leadership transferred from 11 to 11\n")
    let bad = #"strconv.ParseUint: parsing "zz": invalid syntax"#
    for (line, why) in [
      (["member", "add"], "member name not provided"), (["member", "add", "x"], "member peer urls not provided"),
      (["member", "add", "x", "--peer-urls=http://a:1"], "etcdserver: member not found"),
      (["member", "remove"], "member ID is not provided"), (["member", "remove", "5"], "etcdserver: member not found"),
      (["member", "promote", "zz"], "bad member ID arg (\(bad)), expecting ID in Hex"),
      (["member", "update", "5"], "member peer urls not provided"),
      (["move-leader"], "move-leader command needs 1 argument"),
      (["move-leader", "zz"], bad), (["move-leader", "5"], "etcdserver: bad leader transferee"),
    ] {
      let rejected = try run(server, line)
      // A server's rejection exits with the general failure status.
      let status: Int32 = why.hasPrefix("etcdserver") ? 1 : 128
      #expect(rejected.status == status && rejected.errors == "Error: \(why)\n", "\(line)")
    }
    #expect(try run(server, "defrag").output == "Finished defragmenting etcd member[\(server.endpoint.text)]\n")
    // Uses a private socket path, because any process could be listening on a port.
    let socket = "unix:\(try TemporaryDirectory().path)/gone"
    server.advertise(socket)
    let gone = try run(server, "defrag", "--cluster", "--dial-timeout=2s", "--command-timeout=4s")
    #expect(gone.status == 1 && gone.errors.hasPrefix("Failed to defragment etcd member[\(socket)] ("))
  }

  @Test func aFailedLoadCommandReportsHowManyInputLinesToSkipWhenResuming() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let lines = (0..<100).map { #"{"key": "k\#($0)", "value": "v"}"# }
    // All lines before a malformed line are stored.
    let broken = try run(server, "load", "-", input: (lines[..<40] + ["{oops"] + lines[40...]).joined(separator: "\n"))
    #expect(broken.status == 1 && broken.output == "loaded 40\n" && server.contents.count == 40)
    #expect(broken.errors.contains(#"standard input, line 41: expected {"key": "…", "value": "…"}: invalid"#))
    #expect(broken.errors.contains("resume with --skip 40"))
    // Resumes where the load stopped.
    let rest = try run(server, "load", "-", "--skip", "40", input: lines.joined(separator: "\n"))
    #expect(rest.status == 0 && rest.output == "loaded 100\n" && server.contents.count == 100)
    #expect(server.received.filter { $0.method == .put }.count == 100)
    // The server disconnects during the load.
    server.onRequest { $0.key == Array("k70".utf8) ? .hangUp : .serve }
    let cut = try run(server, "load", "-", input: lines.joined(separator: "\n"))
    #expect(cut.status == 1 && cut.output == "loaded 70\n")
    #expect(cut.errors.contains("resume with --skip 70"))
    // The server rejects one line.
    server.onRequest { $0.key == Array("k7".utf8) ? .fail(.resourceExhausted, "no room") : .serve }
    let rejected = try run(server, "load", "-", input: lines.joined(separator: "\n"))
    #expect(rejected.status == 1 && rejected.output == "loaded 7\n")
    #expect(rejected.errors.hasPrefix("Error: standard input, line 8: no room\n"))
    let missing = try run(server, "load", "/nonexistent/file")
    #expect(missing.status == 1 && missing.errors.hasPrefix("Error: can't open /nonexistent/file: "))
    let short = try run(server, "load", "-", "--skip", "5", input: lines[0])
    #expect(short.status == 1 && short.errors.contains("has only 1 lines, but --skip is 5"))
  }

  @Test func loadAcceptsInputWithAUTF8ByteOrderMarkBlankLinesOrCRLFLineEndings() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let lines = [#"{"key": "a", "value": "1"}"#, #"{"key": "b", "value": "2"}"#, #"{"key": "c", "value": "3"}"#]
    let clean = lines.joined(separator: "\n") + "\n"
    for text in [
      "\u{FEFF}" + clean, clean + "\n\n", "\n" + lines.joined(separator: "\n \t\n"),
      lines.joined(separator: "\r\n") + "\r\n\r\n",
    ] {
      _ = try run(server, "del", "", "--prefix")
      let loaded = try run(server, "load", "-", input: text)
      #expect(loaded.status == 0 && loaded.output == "loaded 3\n" && loaded.errors.isEmpty, "\(text.debugDescription)")
      #expect(try run(server, "dump").output == clean)
      // The same lines count for --skip.
      #expect(try run(server, "load", "-", "--skip", "3", input: text).output == "loaded 3\n")
    }
    let broken = try run(server, "load", "-", input: "\n\n" + lines[0] + "\n\nx\n")
    #expect(broken.output == "loaded 1\n" && broken.errors.contains("line 5: expected {"))
    #expect(broken.errors.contains("resume with --skip 1"))
    #expect(try run(server, "load", "-", input: "[" + lines[0] + "]").errors.contains("convert an array"))
    let wide = try run(server, ["load", "-"], input: Data([0xFF, 0xFE, 0x7B, 0]))
    #expect(wide.status == 1 && wide.errors.contains("line 1: expected {") && wide.errors.contains("UTF-8"))
  }

  /// A failed command earlier in the pipeline must not erase the value.
  @Test func putRejectsEmptyStandardInput() throws {
    let server = try FakeServer()
    defer { server.stop() }
    _ = try run(server, "put", "a", "1")
    let rejected = try run(server, "put", "a")
    #expect(rejected.status == 128 && rejected.errors.contains("input from stdin"))
    #expect(try run(server, "get", "a").output == "a\n1\n")
    #expect(try run(server, "put", "a", "").output == "OK\n")
  }

  @Test func anExpiredCommandTimeoutReportsDeadlineExceeded() throws {
    let server = try FakeServer()
    defer { server.stop() }
    for time in ["0s", "1ns", "1us"] {
      let over = try run(server, "get", "a", "--command-timeout", time)
      #expect(over.status == 1 && over.errors.hasPrefix("Error: context deadline exceeded"), "\(time)")
    }
  }

  @Test func snapshotSaveRefusesToOverwriteAFIFOASymlinkToOneOrADirectory() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let folder = try TemporaryDirectory()
    let (pipe, link) = (folder.path + "/pipe", folder.path + "/link")
    #expect(mkfifo(pipe, 0o600) == 0 && symlink(pipe, link) == 0)
    for path in [pipe, link, folder.path] {
      let rejected = try run(server, "snapshot", "save", path)
      #expect(
        rejected.status == 128 && rejected.errors.hasPrefix("Error: \(path) already exists and is not a regular file"),
        "\(path)")
    }
    #expect(try FileManager.default.destinationOfSymbolicLink(atPath: link) == pipe)
    #expect(server.received.isEmpty)
  }

  @Test func snapshotSaveToAMissingDirectoryStartsNoSnapshot() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let folder = try TemporaryDirectory()
    let rejected = try run(server, "snapshot", "save", folder.path + "/absent/backup")
    #expect(rejected.status != 0 && rejected.errors.contains("absent/backup.part: No such file or directory"))
    #expect(server.received.isEmpty)
  }

  @Test(arguments: ["", ".part"]) func snapshotSaveRefusesToOverwriteADatabase(suffix: String) throws {
    let server = try FakeServer()
    defer { server.stop() }
    let folder = try TemporaryDirectory()
    let (path, database) = (folder.path + "/file", Data("NEEDLETL".utf8))
    try database.write(to: URL(fileURLWithPath: path + suffix))
    let rejected = try run(server, "snapshot", "save", path)
    #expect(rejected.status == 5 && rejected.errors.contains("\(path + suffix) already exists and is a database"))
    #expect(FileManager.default.contents(atPath: path + suffix) == database)
    #expect(server.received.isEmpty)
  }

  @Test func protobufOutputPrintsTheEncodedResponse() throws {
    let server = try FakeServer()
    defer { server.stop() }
    _ = try run(server, "put", "foo", "bar")
    let answer = try run(server, "get", "foo", "-w", "protobuf")
    #expect(answer.status == 0 && answer.output.contains("\n\u{3}foo") && answer.output.contains("*\u{3}bar"))
    #expect(try run(server, "endpoint", "health", "-w", "protobuf").status == 4)
  }

  @Test func cancellingAnUnknownWatchIsAnError() throws {
    let server = try FakeServer()
    defer { server.stop() }
    for number in ["-9223372036854775808", "0", "1", "9223372036854775807", "x"] {
      let outcome = try run(server, "watch", "-i", input: "cancel \(number)\n")
      #expect(
        outcome.status == 3 && outcome.errors.contains("Invalid command cancel \(number) (no such watch)"),
        "\(number): \(outcome.errors)")
    }
  }
}
