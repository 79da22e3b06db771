// The parsing behind reverse lookups.
import Testing

@testable import NeedletailNames

@Suite struct HostLookupTests {
  @Test func aHostsFileYieldsEveryNameOfAnAddress() {
    let file = Array("10.0.0.1 a b # c\n#10.0.0.1 d\n10.0.0.10 e\n\n 10.0.0.1\tf\r\n0:0::1 g\nnonsense h".utf8)
    #expect(HostLookup.names(of: "10.0.0.1", inHostsFile: file) == ["a", "b", "f"])
    #expect(HostLookup.names(of: "::1", inHostsFile: file) == ["g"])
    #expect(HostLookup.names(of: "nonsense", inHostsFile: file).isEmpty)
  }

  @Test func reverseLookupNamesUseTheArpaDomains() {
    #expect(HostLookup.reverseName("192.0.2.10") == "10.2.0.192.in-addr.arpa.")
    let zeros = String(repeating: "0.", count: 22)
    #expect(HostLookup.reverseName("2001:db8::1f%eth0") == "f.1.\(zeros)8.b.d.0.1.0.0.2.ip6.arpa.")
    #expect(HostLookup.reverseName("host") == nil)
  }

  @Test func aReverseLookupYieldsTheNameOfEveryPTRRecordInTheDNSResponse() {
    func record(type: UInt8, _ letter: Unicode.Scalar) -> [UInt8] {
      [0xc0, 12, 0, type, 0, 1, 0, 0, 0, 0, 0, 4, 1, UInt8(ascii: letter), 0xc0, 12]
    }
    var message: [UInt8] = [0, 7, 0x81, 0x80, 0, 1, 0, 3, 0, 0, 0, 0, 1, UInt8(ascii: "q"), 0, 0, 12, 0, 1]
    message += record(type: 5, "c") + record(type: 12, "a") + record(type: 12, "b")
    #expect(HostLookup.pointers(in: message) == ["a.q", "b.q"])
    for count in 1..<message.count { #expect(HostLookup.pointers(in: Array(message[..<count])) == nil) }
  }
}
