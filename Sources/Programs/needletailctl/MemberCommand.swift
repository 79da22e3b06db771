// member list, add, remove, update, promote; move-leader; defrag.

import NeedletailClient
import NeedletailMessages

extension Command {
  static let memberList = Command(
    words: ["member", "list"], usage: "", summary: "Lists all members in the cluster",
    details: """
      When --write-out is set to simple, this command prints out comma-separated member lists for each endpoint.
      The items in the lists are ID, Status, Name, Peer Addrs, Client Addrs, Is Learner.
      """,
    flags: [GetCommand.consistency]
  ) { line throws(Failure) in try MemberCommand.list(line) }

  private static let peerURLs = Flag(
    .peerURLs, value: "URLS", "comma separated peer URLs of the member")

  static let memberAdd = Command(
    words: ["member", "add"], usage: "NAME --peer-urls=URLS", summary: "Adds a member into the cluster",
    flags: [peerURLs, Flag(.learner, "indicates if the new member is raft learner")]
  ) { line throws(Failure) in try MemberCommand.add(line) }

  static let memberRemove = Command(
    words: ["member", "remove"], usage: "ID", summary: "Removes a member from the cluster"
  ) { line throws(Failure) in try MemberCommand.change(line, .memberRemove) }

  static let memberUpdate = Command(
    words: ["member", "update"], usage: "ID --peer-urls=URLS", summary: "Updates a member in the cluster",
    flags: [peerURLs]
  ) { line throws(Failure) in try MemberCommand.change(line, .memberUpdate) }

  static let memberPromote = Command(
    words: ["member", "promote"], usage: "ID", summary: "Promotes a non-voting member in the cluster"
  ) { line throws(Failure) in try MemberCommand.change(line, .memberPromote) }

  static let moveLeader = Command(
    words: ["move-leader"], usage: "ID", summary: "Transfers leadership to another etcd cluster member."
  ) { line throws(Failure) in try MemberCommand.moveLeader(line) }

  static let defrag = Command(
    words: ["defrag"], usage: "",
    summary: "Defragments the storage of the members with the given endpoints",
    details: """
      Returns free space to the file system. Reads and writes are not blocked. The command fails if a snapshot or a long
      range still needs that space after about 3 s.
      """,
    flags: [Flag(.cluster, "use all endpoints from the cluster member list")]
  ) { line throws(Failure) in try MemberCommand.defrag(line) }
}

enum MemberCommand {
  static func list(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line, protobuf: true)
    let client = options.makeClient()
    let isSerializable = try GetCommand.isSerializable(line)
    do {
      let response = try client.members(linearizable: !isSerializable)
      if !options.printsProtobuf(of: client) { MemberOutput(format: options.format, hex: options.hex).list(response) }
    } catch {
      throw .client(error)
    }
  }

  static func add(_ line: ParsedLine) throws(Failure) {
    guard line.arguments.count == 1 else {
      throw .arguments(line.arguments.isEmpty ? "member name not provided" : "too many arguments")
    }
    var request = MemberAddRequest()
    request.peerURLs = try urls(line)
    request.isLearner = line.isOn(.learner)
    let (response, options) = try ask(line, .memberAdd, request) {
      "Member \(String($0.added?.id ?? 0, radix: 16)) added to cluster"
    }
    guard !options.isProtobuf, options.format == .simple, let added = response.added else { return }
    // Print the environment variables that start the new member.
    let name = String(decoding: line.arguments[0], as: UTF8.self)
    let parts = response.members.flatMap { member in
      member.peerURLs.map { "\(member.id == added.id ? name : member.name)=\($0)" }
    }
    StandardOutput.write(
      """

      ETCD_NAME="\(name)"
      ETCD_INITIAL_CLUSTER="\(parts.joined(separator: ","))"
      ETCD_INITIAL_ADVERTISE_PEER_URLS="\(added.peerURLs.joined(separator: ","))"
      ETCD_INITIAL_CLUSTER_STATE="existing"

      """)
  }

  static func change(_ line: ParsedLine, _ method: Method) throws(Failure) {
    guard line.arguments.count == 1 else { throw .arguments("member ID is not provided") }
    var request = MemberUpdateRequest()
    if method == .memberUpdate { request.peerURLs = try urls(line) }
    request.id = try id(line.arguments[0], "bad member ID arg (", "), expecting ID in Hex")
    let words: [Method: String] = [
      .memberRemove: "removed from cluster", .memberUpdate: "updated in cluster", .memberPromote: "promoted in cluster",
    ]
    let id = String(request.id, radix: 16)
    try ask(line, method, request) { _ in "Member \(id) \(words[method] ?? "")" }
  }

  static func moveLeader(_ line: ParsedLine) throws(Failure) {
    guard line.arguments.count == 1 else { throw .arguments("move-leader command needs 1 argument") }
    let target = try id(line.arguments[0], "", "")
    let options = try GlobalOptions(line)
    let (endpoint, leader) = try findLeader(options)
    do { try options.makeClient(ready: [endpoint]).moveLeader(to: target) } catch { throw .client(error) }
    StandardOutput.write(
      "Leadership transferred from \(String(leader, radix: 16)) to \(String(target, radix: 16))\n")
  }

  /// Only the leader can transfer leadership, so this queries all given endpoints to find it.
  private static func findLeader(_ options: GlobalOptions) throws(Failure) -> (Endpoint, UInt64) {
    let client = options.makeClient()
    var failure: ClientError?
    for (endpoint, response) in zip(client.endpoints, client.callAll(.status)) {
      do throws(ClientError) {
        let status = try decode(try response.result.get()) { bytes throws(ProtoError) in try StatusResponse(bytes) }
        if status.leader == status.header.memberID { return (endpoint, status.leader) }
      } catch {
        failure = error
      }
    }
    if let failure { throw .client(failure) }
    throw .arguments("no leader endpoint given at [\(client.endpoints.map(\.text).joined(separator: " "))]")
  }

  static func defrag(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line)
    let client = try options.makeClient(forAll: line)
    var failed = false
    for (endpoint, response) in zip(client.endpoints, try client.callEach(.defragment)) {
      switch response.result {
      case .success: StandardOutput.write("Finished defragmenting etcd member[\(endpoint.text)]\n")
      case .failure(let error):
        printError("Failed to defragment etcd member[\(endpoint.text)] (\(error))")
        failed = true
      }
    }
    if failed { throw .reported() }
  }

  // MARK: Helpers

  /// Sends a membership change and prints the response. `what` returns the message for the text formats.
  @discardableResult
  private static func ask(
    _ line: ParsedLine, _ method: Method, _ request: some ProtoEncodable, _ what: (MemberResponse) -> String
  ) throws(Failure) -> (response: MemberResponse, options: GlobalOptions) {
    let options = try GlobalOptions(line, protobuf: true)
    let client = options.makeClient()
    let response: MemberResponse
    do { response = try client.changeMember(method, request) } catch { throw .client(error) }
    if options.printsProtobuf(of: client) { return (response, options) }
    if options.format == .json {
      MemberOutput(format: .json, hex: options.hex).list(response)
    } else {
      StandardOutput.write("\(what(response)) \(String(response.header.clusterID, radix: 16))\n")
    }
    return (response, options)
  }

  private static func urls(_ line: ParsedLine) throws(Failure) -> [String] {
    let urls = (line.text(.peerURLs) ?? "").split(separator: ",").map(String.init)
    guard !urls.isEmpty else { throw .arguments("member peer urls not provided") }
    return urls
  }

  /// Parses a hexadecimal member ID as Go does, with the same error message.
  private static func id(_ argument: [UInt8], _ before: String, _ after: String) throws(Failure) -> UInt64 {
    let text = String(decoding: argument, as: UTF8.self)
    guard let id = UInt64(text, radix: 16), !text.hasPrefix("+") else {
      throw .arguments("\(before)strconv.ParseUint: parsing \"\(text)\": invalid syntax\(after)")
    }
    return id
  }
}

/// The formats of etcdctl 3.4. As in etcdctl 3.7, only these commands apply --hex to JSON.
struct MemberOutput {
  let format: OutputFormat
  var hex = false

  func list(_ response: MemberResponse) {
    switch format {
    case .simple: for member in response.members { StandardOutput.write(items(member).joined(separator: ", ") + "\n") }
    case .table:
      var table = Table(headings: ["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"])
      table.rows = response.members.map(items)
      StandardOutput.write(table.text)
    case .json:
      StandardOutput.writeLine { out in json(response, &out) }
    case .fields: fields(response)
    }
  }

  private func items(_ member: Member) -> [String] {
    [
      String(member.id, radix: 16), member.name.isEmpty ? "unstarted" : "started", member.name,
      member.peerURLs.joined(separator: ","), member.clientURLs.joined(separator: ","), "\(member.isLearner)",
    ]
  }

  private func json(_ response: MemberResponse, _ out: inout OutBuffer) {
    var object = JSONObject()
    object.member("header", &out) { JSONMessages.header(response.header, hex: hex, &$0) }
    if let added = response.added { object.member("member", &out) { json(added, &$0) } }
    if !response.members.isEmpty {
      object.member("members", &out) { out in JSONText.array(response.members, &out, json) }
    }
    object.close(&out)
  }

  private func json(_ member: Member, _ out: inout OutBuffer) {
    var object = JSONObject()
    object.id("ID", member.id, hex: hex, &out)
    object.text("name", member.name, &out)
    for (name, urls) in [("peerURLs" as StaticString, member.peerURLs), ("clientURLs", member.clientURLs)]
    where !urls.isEmpty {
      object.member(name, &out) { out in
        JSONText.array(urls, &out) { $1.appendJSONString($0) }
      }
    }
    object.boolean("isLearner", member.isLearner, &out)
    object.close(&out)
  }

  private func fields(_ response: MemberResponse) {
    FieldLines.header(response.header)
    for member in response.members {
      StandardOutput.write("\"ID\" : \(member.id)\n\"Name\" : \"\(member.name)\"\n")
      for url in member.peerURLs { StandardOutput.write("\"PeerURL\" : \"\(url)\"\n") }
      for url in member.clientURLs { StandardOutput.write("\"ClientURL\" : \"\(url)\"\n") }
      StandardOutput.write("\"IsLearner\" : \(member.isLearner)\n\n")
    }
  }
}
