import Testing

@testable import NeedletailTLS

@Suite struct HostNameTests {
  @Test(arguments: [
    ("m.db", "*.db", true), ("m.svc.test", "*.svc.test", true), ("M.Svc.Test", "m.svc.TEST", true),
    ("m.svc.test.", "m.svc.test", true), ("m.svc.test.", "*.svc.test", true), ("m.test.", "m.test.", true),
    ("m.test", "m.test.", false), ("m.test..", "m.test", false), ("a.m.db", "*.db", false), ("db", "*.db", false),
    (".db", "*.db", false), ("m.xdb", "*.db", false), ("m", "*", false), ("m1.svc.test", "m*.svc.test", false),
    ("m.svc.test", "m.*.test", false), ("a b.db", "*.db", false), (".", ".", false), ("", "*.", false),
    ("\u{212A}.db", "k.db", false), ("10.0.0.1", "10.0.0.1", false), ("10.0.0.1", "*.0.0.1", false),
  ])
  func aWildcardMatchesExactlyTheLeftmostLabel(_ host: String, _ pattern: String, _ isMatch: Bool) {
    #expect(HostName.matches(host, anyOf: [CertificateHost(pattern)]) == isMatch)
  }

  @Test(arguments: [
    ("10.0.0.1", "10.0.0.1", true), ("::ffff:10.0.0.1", "10.0.0.1", true), ("0:0::1", "::1", true),
    ("[::1]", "::1", true), ("10.0.0.2", "10.0.0.1", false), ("10.0.0.1.", "10.0.0.1", false),
  ])
  func aCertificatesIPAddressMatchesEquivalentSpellingsOfThatAddressOnly(
    _ host: String, _ address: String, _ isMatch: Bool
  ) {
    #expect(HostName.matches(host, anyOf: [CertificateHost(address, isAddress: true)]) == isMatch)
  }

  @Test func serverNameIndicationOmitsIPAddressesAndStripsAHostNamesTrailingDot() {
    #expect(["m.test", "m.test."].map(HostName.indication) == ["m.test", "m.test"])
    #expect(["10.0.0.1", "10.0.0.1.", "::1", ".", ""].compactMap(HostName.indication).isEmpty)
  }
}
