// The environment of the commands that `lock` and `watch` run.

import Testing

@testable import needletailctl

@Suite struct ChildProcessTests {
  @Test func theLockCommandReplacesAnInheritedLockKeyVariableInItsChildsEnvironment() {
    func bytes(_ texts: String...) -> [[UInt8]] { texts.map { Array($0.utf8) } }
    let inherited = bytes("ETCD_LOCK_KEY=outer", "ETCD_LOCK_KEYS=a=b", "HOME=/")
    let merged = ChildProcess.merge(bytes("ETCD_LOCK_KEY=in=ner"), into: inherited)
    #expect(merged == bytes("ETCD_LOCK_KEYS=a=b", "HOME=/", "ETCD_LOCK_KEY=in=ner"))
  }
}
