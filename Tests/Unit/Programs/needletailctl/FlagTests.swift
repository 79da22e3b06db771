// Command lines are parsed as in etcdctl.

import NeedletailClient
import Testing

@testable import needletailctl

private func parse(_ words: String...) throws(Failure) -> (Command, ParsedLine) { try parse(words) }

private func parse(_ words: [String]) throws(Failure) -> (Command, ParsedLine) {
  guard let (command, rest) = try Command.find(words.map { Array($0.utf8) }) else { throw .message("help") }
  return (command, try command.parse(rest))
}

private func message(_ body: () throws(Failure) -> Void) -> String? {
  do {
    try body()
    return nil
  } catch {
    switch error {
    case .message(let why, _), .usage(let why, _): return why
    case .reported: return ""
    }
  }
}

@Suite struct FlagTests {
  @Test func flagsParseTheSameBeforeOrAfterTheCommandAndWithOrWithoutAnEqualsSign() throws {
    for words in [
      ["get", "k", "-w", "json", "--limit", "5", "--prefix"], ["-w", "json", "get", "--limit=5", "k", "--prefix=true"],
      ["--write-out=json", "get", "--prefix", "k", "--limit", "5"], ["get", "-wjson", "--limit=5", "--prefix=1", "k"],
      ["get", "-w=json", "--limit", "7", "--limit", "5", "--prefix", "k"],
    ] {
      let (command, rest) = try #require(try Command.find(words.map { Array($0.utf8) }))
      let line = try command.parse(rest)
      #expect(command.name == "get")
      #expect(line.text(.writeOut) == "json")
      #expect(try line.number(.limit) == 5)
      #expect(line.isOn(.prefix) && !line.isOn(.fromKey))
      #expect(line.arguments == [Array("k".utf8)])
    }
  }

  @Test func positionalArgumentsKeepBinaryBytesALoneDashAndFlagsAfterADoubleDash() throws {
    let line = try parse("put", "k", "--", "-v", "--prev-kv").1
    #expect(line.arguments == ["k", "-v", "--prev-kv"].map { Array($0.utf8) })
    #expect(try parse("put", "-", "").1.arguments == [[0x2D], []])
    let bytes: [UInt8] = [0xFF, 0x00, 0x80]
    let (command, rest) = try #require(try Command.find([Array("get".utf8), bytes]))
    #expect(try command.parse(rest).arguments == [bytes])
  }

  @Test func aTwoWordSubcommandIsRecognizedWithFlagsBeforeAndBetweenItsWords() throws {
    #expect(try parse("endpoint", "status").0.name == "endpoint status")
    #expect(try parse("--endpoints", "a:1", "endpoint", "-w", "json", "health").1.text(.endpoints) == "a:1")
    #expect(try Command.find([Array("endpoint".utf8)]) == nil)
    #expect(Help.overview(of: try Command.all(under: ["endpoint"])).contains("endpoint status"))
    #expect(
      message { () throws(Failure) in _ = try parse("bogus") } == "unknown command \"bogus\" for \"needletailctl\"")
  }

  @Test func onlyUnambiguousCommandPrefixesAreAccepted() throws {
    for (words, name) in [
      (["ver"], "version"), (["compact"], "compaction"), (["le", "li"], "lease list"), (["lo"], "lock"),
      (["loa"], "load"),
      (["mem", "list"], "member list"), (["e", "h"], "endpoint h"),
    ] {
      let found = try? Command.find(words.map { Array($0.utf8) })?.command.name
      #expect(found == (name == "endpoint h" ? nil : name), "\(words)")
    }
    #expect(
      message { () throws(Failure) in _ = try parse("comp", "5") }
        == "unknown command \"comp\" for \"needletailctl\"; it may be compaction, completion")
    let help = try parse("help", "get")
    #expect(help.0.name == "get" && help.1.isOn(.help))
  }

  @Test func invalidFlagsAreRejectedWithTheReason() {
    func why(_ body: () throws(Failure) -> Void) -> String { message(body) ?? "taken" }
    #expect(why { () throws(Failure) in _ = try parse("get", "--bogus") } == "unknown flag: --bogus")
    #expect(why { () throws(Failure) in _ = try parse("get", "-x") } == "unknown shorthand flag: 'x' in -x")
    #expect(why { () throws(Failure) in _ = try parse("get", "--limit") } == "flag needs an argument: --limit")
    #expect(why { () throws(Failure) in _ = try parse("get", "-w") } == "flag needs an argument: 'w' in -w")
    #expect(why { () throws(Failure) in _ = try parse("get", "--prefix=maybe") }.contains("--prefix"))
    #expect(
      why { () throws(Failure) in _ = try GetCommand.request(try parse("get", "k", "--limit", "x").1) }
        .hasPrefix("invalid argument \"x\" for \"--limit\" flag"))
    #expect(
      why { () throws(Failure) in _ = try GlobalOptions(try parse("get", "--command-timeout", "5").1) }
        .hasPrefix("invalid argument \"5\" for \"--command-timeout\" flag"))
    #expect(
      why { () throws(Failure) in _ = try GlobalOptions(try parse("get", "-w", "bogus").1) }
        == "unsupported output format")
    #expect(
      why { () throws(Failure) in _ = try GlobalOptions(try parse("get", "--endpoints", "a:0").1) }
        .hasPrefix("invalid endpoint"))
    let options = try? GlobalOptions(try parse("get", "--dial-timeout=0s", "--command-timeout=3s", "--debug").1)
    #expect(options?.dialTimeout == .seconds(3))
    for (words, part) in [
      (["--cacert="], "empty string is passed to --cacert option"), (["--cert=a"], "must both be given"),
      (["--cacert=/nonexistent"], "--cacert /nonexistent: No such file or directory"),
    ] {
      let reason = why { () throws(Failure) in _ = try GlobalOptions(try parse(["get"] + words).1) }
      #expect(reason.contains(part), "\(words): \(reason)")
    }
    for (words, isSecure) in [
      ([], false), (["--insecure-transport=false"], true), (["--insecure-skip-tls-verify"], false),
      (["--insecure-skip-tls-verify", "--endpoints=http://a"], false), (["--endpoints=https://a"], true),
    ] as [([String], Bool)] {
      let endpoint = (try? GlobalOptions(try parse(["get"] + words).1))?.endpoints[0]
      #expect((endpoint?.security != nil) == isSecure, "\(words)")
    }
  }

  @Test func getFlagsSetTheRangeRequestFieldsAndInvalidOrConflictingFlagsAreRejected() throws {
    func request(_ words: String...) throws(Failure) -> RangeRequest {
      guard let (command, rest) = try Command.find((["get"] + words).map { Array($0.utf8) }) else {
        throw .message("help")
      }
      return try GetCommand.request(try command.parse(rest))
    }
    func why(_ body: () throws(Failure) -> Void) -> String { message(body) ?? "taken" }
    #expect(try request("a").keys == .key([0x61]))
    #expect(try request("a", "b").keys == .range([0x61], end: [0x62]))
    #expect(try request("", "--prefix").keys.bounds == ([0], [0]))
    #expect(try request("a", "--from-key").keys == .from([0x61]))
    let full = try request(
      "a", "--limit", "3", "--rev", "7", "--keys-only", "--sort-by", "modify", "--order", "descend", "--consistency",
      "s")
    #expect(full.limit == 3 && full.revision == 7 && full.keysOnly && full.serializable)
    #expect(full.sortTarget == .mod && full.sortOrder == .descend)
    #expect(why { () throws(Failure) in _ = try request("a", "--sort-by", "foo") } == "bad sort target foo")
    #expect(why { () throws(Failure) in _ = try request("a", "--order", "foo") } == "bad sort order foo")
    #expect(
      why { () throws(Failure) in _ = try request("a", "--consistency", "x") } == "unknown consistency flag \"x\"")
    #expect(
      why { () throws(Failure) in _ = try request("a", "b", "--prefix") }
        == "too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
    #expect(
      why { () throws(Failure) in _ = try request("a", "--from-key", "--prefix") }
        == "`--prefix` and `--from-key` cannot be set at the same time, choose one")
    #expect(
      why { () throws(Failure) in _ = try request() }
        == "get command needs one argument as key and an optional argument as range_end")
  }

  @Test func everyFlagNameIsDeclaredByACommand() {
    let declared = (Command.all + [.root]).flatMap(\.allFlags).map(\.name)
    #expect(Set(declared) == Set(FlagName.allCases))
  }

  @Test func everyCommandHasHelp() {
    for command in Command.all {
      let text = Help.text(for: command)
      #expect(text.contains("needletailctl \(command.name)"))
      for flag in command.flags { #expect(text.contains("--\(flag.name)")) }
      #expect(Help.overview(of: Command.all).contains(command.summary))
      #expect(text.split(separator: "\n").allSatisfy { $0.count <= 120 })
    }
  }
}
