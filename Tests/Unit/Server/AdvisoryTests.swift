// Covers etcd's advisories that no client can trigger. Tests/EndToEnd/security/advisories.py covers the others.
import NeedletailMVCC
import NeedletailMessages
import Testing

@testable import NeedletailMember

@Suite struct AdvisoryTests {
  @Test("CVE-2020-15106, CVE-2020-15112: lengths in a command's caller and in rows of users are bounded")
  func decodersOfLoggedUserNamesAndStoredUsersAndRolesRejectOutOfBoundsLengths() {
    let proposer = Proposer.user(Caller(.token, Array("anna".utf8), revision: 3))
    func read(_ bytes: [UInt8]) -> Proposer? { bytes.withUnsafeBytes { Proposer.read($0)?.0 } }
    var whole = proposer.signed(.put, UnsafeRawBufferPointer(start: nil, count: 0))
    #expect(read(whole) == proposer)
    for count in whole.indices { #expect(read(Array(whole[..<count])) == nil) }
    (whole[2], whole[3]) = (0xff, 0xff)
    #expect(read(whole) == nil)
    for width in 1...9 {
      let row: [UInt8] = [10] + [UInt8](repeating: 0xff, count: width) + [1]
      #expect(throws: ProtoError.self) { try row.withUnsafeBytes { try UserRecord($0) } }
      #expect(throws: ProtoError.self) { try row.withUnsafeBytes { try RoleRecord($0) } }
    }
  }
}
