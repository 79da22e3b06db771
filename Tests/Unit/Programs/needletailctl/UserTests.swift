// Users, roles and permissions as etcdctl 3.4.23 prints them (`auth status`: 3.5.1), and client credentials.

import FakeServer
import Foundation
import NeedletailClient
import Testing

private let header = "{\(headerJSON)1,\"raft_term\":2}"
private let fields = "\"ClusterID\" : 193\n\"MemberID\" : 17\n\"Revision\" : 1\n\"RaftTerm\" : 2\n"

@Suite(.serialized) struct UserTests {
  private func withServer(_ body: (FakeServer) throws -> Void) throws {
    let server = try FakeServer()
    defer { server.stop() }
    try body(server)
  }

  @Test func roleCommandsPrintEtcdctlsOutput() throws {
    try withServer { server in
      #expect(try run(server, "role", "add", "r").output == "Role r created\n")
      for keys in [
        ["read", "k"], ["readwrite", "a", "b"], ["WRITE", "p", "--prefix"], ["write", "f", "--from-key"],
      ] {
        #expect(try run(server, ["role", "grant-permission", "r"] + keys).output == "Role r updated\n")
      }
      #expect(try run(server, "role", "grant", "r", "read", "", "--prefix").output == "Role r updated\n")
      let table = """
        Role r
        KV Read:
        \t[\0, <open ended>
        \t[a, b) (prefix a)
        \tk
        KV Write:
        \t[a, b) (prefix a)
        \t[f, <open ended>
        \t[p, q) (prefix p)

        """
      #expect(try run(server, "role", "get", "r").output == table)
      #expect(
        try run(server, "role", "get", "r", "-w", "json").output
          == header
          + #","perm":[{"key":"AA==","range_end":"AA=="},{"permType":2,"key":"YQ==","range_end":"Yg=="},"#
          + #"{"permType":1,"key":"Zg==","range_end":"AA=="},{"key":"aw=="},{"permType":1,"key":"cA==","range_end":"cQ=="}]}"#
          + "\n")
      #expect(
        try run(server, "role", "get", "r", "-w", "fields").output.hasPrefix(
          fields + "\"PermType\" :  READ\n\"Key\" : \"\\x00\"\n\"RangeEnd\" : \"\\x00\"\n\"PermType\" :  READWRITE\n"))
      for (keys, words) in [
        (["k"], "key k"), (["a", "b"], "range [a, b)"), (["p", "--prefix"], "range [p, q)"),
        (["f", "--from-key"], "range [f, <open ended>"), (["", "--from-key"], "range [, <open ended>"),
      ] {
        let done = try run(server, ["role", "revoke-permission", "r"] + keys)
        #expect(done.output == "Permission of \(words) is revoked from role r\n")
      }
      #expect(try run(server, "role", "get", "r").output == "Role r\nKV Read:\nKV Write:\n")
      #expect(try run(server, "role", "add", "s", "-w", "json").output == header + "}\n")
      #expect(try run(server, "role", "list").output == "r\ns\n")
      #expect(try run(server, "role", "list", "-w", "json").output == header + #","roles":["r","s"]}"# + "\n")
      #expect(try run(server, "role", "list", "-w", "fields").output == fields + "\"Roles\" : \"r\" \"s\"\n")
      #expect(try run(server, "role", "delete", "s").output == "Role s deleted\n")
    }
  }

  @Test func userCommandsPrintEtcdctlsOutput() throws {
    try withServer { server in
      for name in ["r", "s"] { _ = try run(server, "role", "add", name) }
      #expect(try run(server, "user", "add", "u:pw").output == "User u created\n")
      #expect(try run(server, "user", "get", "u").output == "User: u\nRoles:\n")
      #expect(try run(server, "user", "grant-role", "u", "s").output == "Role s is granted to user u\n")
      #expect(try run(server, "user", "grant-role", "u", "r").output == "Role r is granted to user u\n")
      #expect(try run(server, "user", "get", "u").output == "User: u\nRoles: r s\n")
      #expect(
        try run(server, "user", "get", "u", "--detail").output
          == "User: u\n\nRole r\nKV Read:\nKV Write:\n\nRole s\nKV Read:\nKV Write:\n")
      #expect(try run(server, "user", "get", "u", "-w", "json").output == header + #","roles":["r","s"]}"# + "\n")
      #expect(try run(server, "user", "list", "-w", "json").output == header + #","users":["u"]}"# + "\n")
      #expect(try run(server, "user", "revoke-role", "u", "r").output == "Role r is revoked from user u\n")
      #expect(
        try run(server, "user", "passwd", "u", "--interactive=false", input: "x\n").output == "Password updated\n")
      #expect(try run(server, "user", "add", "v", "--no-password").output == "User v created\n")
      #expect(try run(server, "user", "add", "w:x", "--new-user-password", "p").output == "User w:x created\n")
      #expect(try run(server, "user", "list").output == "u\nv\nw:x\n")
      #expect(try run(server, "user", "delete", "u", "-w", "fields").output == fields)
    }
  }

  /// An invalid command is reported before anything changes.
  @Test func invalidAuthCommandsFailBeforeSendingARequest() throws {
    try withServer { server in
      for (words, why) in [
        ("role add", "role add command requires role name as its argument"),
        ("role get", "role get command requires role name as its argument"),
        ("role list x", "role list command requires no arguments"),
        (
          "role grant-permission r read",
          "role grant command requires role name, permission type, and key [endkey] as its argument"
        ),
        ("role grant-permission r some k", "invalid permission type: some"),
        ("role grant-permission r read k l --prefix", "unexpected endkey argument with --prefix flag"),
        ("role grant-permission r read k --prefix --from-key", "--from-key and --prefix flags are mutually exclusive"),
        (
          "role revoke-permission r",
          "role revoke-permission command requires role name and key [endkey] as its argument"
        ),
        ("user add", "user add command requires user name as its argument"),
        ("user add :x", "empty user name is not allowed"),
        ("user add u --interactive=false", "no password on standard input"),
        ("user delete", "user delete command requires user name as its argument"),
        ("user grant-role u", "user grant command requires user name and role name as its argument"),
        ("user revoke-role u", "user revoke-role requires user name and role name as its argument"),
        ("user list x", "user list command requires no arguments"),
        ("auth enable x", "auth enable command does not accept any arguments"),
        ("get k --user a --auth-jwt-token b", "--auth-jwt-token and --user cannot be set at the same time, choose one"),
      ] {
        let done = try run(server, words.split(separator: " ").map(String.init))
        #expect(done.status == 128 && done.errors == "Error: \(why)\n", "\(words): \(done)")
      }
      for words in ["role add r -w table", "user add u:p -w table", "user list -w fields", "auth status -w fields"] {
        let done = try run(server, words.split(separator: " ").map(String.init))
        #expect(done.status == 4 && done.errors.hasSuffix("not supported as output format\n"), "\(words): \(done)")
      }
      #expect(server.received.isEmpty)
      let missing = try run(server, "user", "get", "u")
      #expect(missing.status == 1 && missing.errors == "Error: etcdserver: user name not found\n")
    }
  }

  @Test func anInteractivePasswordMustBeConfirmedAndNonEmpty() throws {
    try withServer { server in
      let questions = "Password of u: \nType password of u again for confirmation: \n"
      let other = try run(server, "user", "add", "u", input: "one\ntwo\n")
      #expect(
        other.status == 128 && other.output == questions && other.errors == "Error: given passwords are different\n")
      let empty = try run(server, "user", "add", "u", input: "\n")
      #expect(empty.status == 128 && empty.errors == "Error: empty password\n")
      #expect(
        try run(server, "user", "add", "u", input: "two words\ntwo words\n").output == questions + "User u created\n")
      server.withUsers { $0.ask(for: [:]) }
      // The input after the password is the value.
      #expect(try run(server, "put", "a", "--user", "u", input: "two words\nvalue").output == "Password: \nOK\n")
      #expect(server.contents[Array("a".utf8)]?.value == Array("value".utf8))
    }
  }

  @Test func credentialsFromFlagsOrTheEnvironmentAuthenticateCommands() throws {
    try withServer { server in
      #expect(try run(server, "auth", "status").output == "Authentication Status: false\nAuthRevision: 1\n")
      #expect(try run(server, "auth", "enable").errors == "Error: etcdserver: root user does not exist\n")
      _ = try run(server, "user", "add", "root:pw")
      // `auth enable` also grants the root role.
      #expect(try run(server, "auth", "enable").output == "Authentication Enabled\n")
      let nobody = try run(server, "get", "a")
      #expect(nobody.status == 1 && nobody.errors == "Error: etcdserver: user name is empty\n")
      for flags in [["--user", "root:pw"], ["--user=root", "--password=pw"]] {
        let done = try run(server, ["put", "a", "b"] + flags)
        #expect(done.output == "OK\n", "\(flags): \(done)")
      }
      let variables = ["ETCDCTL_USER": "root", "ETCDCTL_PASSWORD": "pw"]
      #expect(try run(server, ["get", "a"], environment: variables).output == "a\nb\n")
      for command in [
        ["get", "a"], ["endpoint", "status"], ["load", "/dev/null"], ["watch", "a"], ["user", "list"],
      ] {
        let done = try run(server, command + ["--user", "root:no"])
        #expect(done.status == 2, "\(command): \(done)")
        #expect(done.errors == "Error: etcdserver: authentication failed, invalid user ID or password\n")
      }
      let status = try run(server, "auth", "status", "-w", "json", "--user", "root:pw").output
      #expect(status.hasSuffix("},\"enabled\":true,\"authRevision\":5}\n"), "\(status)")
      let token = try run(server, "get", "a", "--auth-jwt-token", "x.y.z")
      #expect(token.status == 1 && token.errors == "Error: etcdserver: invalid auth token\n")
      #expect(try run(server, "auth", "disable", "--user", "root:pw").output == "Authentication Disabled\n")
    }
  }

  /// `ps` shows every command line to all users.
  @Test(arguments: [
    ["get", "a", "--user", "root:hush"], ["get", "a", "--user=root:hush"],
    ["get", "a", "--user", "u", "--password", "hush"],
    ["get", "a", "--password=hush", "--user=u"], ["get", "a", "--auth-jwt-token", "hush"], ["user", "add", "u:hush"],
    ["user", "add", "u", "--new-user-password=hush"],
  ])
  func passwordsAndTokensAreHiddenFromTheProcessList(_ words: [String]) throws {
    try withServer { server in
      let seen = CommandLines(of: server.endpoint.text)
      // The process is still running, because it waits for this response.
      server.onRequest { _ in
        seen.look()
        return .fail(.invalidArgument, "enough")
      }
      let done = try run(server, words)
      #expect(done.errors == "Error: enough\n")
      let areHidden = seen.found.allSatisfy { $0.contains(words[0]) && !$0.contains("hush") }
      #expect(!seen.found.isEmpty && areHidden, "\(seen.found)")
    }
  }
}

/// The command lines that contain a word, as `ps` shows them. The server's thread collects them, and the test reads
/// them when that thread is idle.
private final class CommandLines: @unchecked Sendable {
  private let word: String
  private(set) var found: [String] = []

  init(of word: String) { self.word = word }

  func look() {
    for name in (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? [] where Int(name) != nil {
      guard let bytes = FileManager.default.contents(atPath: "/proc/\(name)/cmdline") else { continue }
      let line = String(decoding: bytes, as: UTF8.self)
      if line.contains(word) { found.append(line) }
    }
  }
}
