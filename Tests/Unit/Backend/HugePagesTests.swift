// The choice of huge pages by kernel and file system, and its effects.
import Foundation
import Testing

@testable import NeedletailBackend

/// The kernel's flags of the mapping that holds `address`: "rr" for random reads, "hg" and "nh" for huge pages or none.
func mappingFlags(at address: UnsafeRawPointer) throws -> [Substring] {
  let place = UInt(bitPattern: address)
  var isInside = false
  let smaps = try FileHandle(forReadingAtPath: "/proc/self/smaps")?.readToEnd() ?? Data()
  for line in String(decoding: smaps, as: UTF8.self).split(separator: "\n") {
    let head = line.prefix { $0 != " " }.split(separator: "-")
    if head.count == 2, let from = UInt(head[0], radix: 16), let to = UInt(head[1], radix: 16) {
      isInside = from <= place && place < to
    } else if isInside, line.hasPrefix("VmFlags:") {
      return line.dropFirst(8).split(separator: " ")
    }
  }
  return []
}

struct HugePagesTests {
  private func requests(_ fileSystem: FileSystem, _ release: String, _ setting: HugePages.Setting = .auto) -> Bool {
    HugePages(setting, on: fileSystem, kernel: KernelVersion(release: release), pageSize: 4096).areRequested
  }

  @Test(arguments: [
    ("5.10.0-33-amd64", false, false), ("5.19.17", false, false), ("6.1.0-28-cloud-amd64", false, false),
    ("6.5.13", false, false), ("6.6", true, false), ("6.12.100+deb12-amd64", true, false), ("6.15.11", true, false),
    ("6.16-rc1", true, true), ("7.0.0", true, true), ("10.1.0", true, true), ("unknown", false, false),
    ("", false, false),
  ])
  func hugePageAutoModeNeedsTmpfsOrARecentKernelWithXFSOverlayfsOrExt4(
    release: String, onXFS: Bool, onExt4: Bool
  ) {
    #expect(requests(.xfs, release) == onXFS)
    #expect(requests(.overlay, release) == onXFS)
    #expect(requests(.ext4, release) == onExt4)
    #expect(requests(.tmpfs, release))
    #expect(!requests(.other, release))
  }

  @Test func autoModeRequestsNoHugePagesOnAKernelWith64KiBBasePages() {
    #expect(!HugePages(.auto, on: .xfs, kernel: KernelVersion(7, 0), pageSize: 65536).areRequested)
  }

  @Test func hugePageModesAlwaysAndNeverApplyWhateverTheKernelVersion() {
    #expect(requests(.xfs, "6.1.0", .always))
    #expect(!requests(.xfs, "7.0.0", .never))
  }

  @Test(arguments: HugePages.Setting.allCases)
  func aReaderAppliesTheWritersHugePageSettingToItsMappingInsteadOfItsOwn(setting: HugePages.Setting) throws {
    let fixture = try SharedFixture()
    HugePages.processSetting = setting
    let opened = Result { try fixture.writer() }
    HugePages.processSetting = .auto
    let (writer, reader) = (try opened.get(), try fixture.reader())
    defer { writer.close() }
    #expect(reader.hugePages?.setting == setting)
    // A kernel without transparent huge pages rejects the advice.
    let acceptsAdvice = access("/sys/kernel/mm/transparent_hugepage", F_OK) == 0
    let flags = try mappingFlags(at: reader.store.base)
    #expect(flags.contains("nh") == (acceptsAdvice && setting == .never))
  }
}
