// Decides whether a database file is cached in folios of 2 MiB, which the kernel maps as huge pages.
//
// Padding, advice and warming all follow this decision. It rests on versions, because a probe would have to write,
// sync and evict a file.

import Glibc
import Synchronization

package struct HugePages: Sendable {
  package enum Setting: String, Sendable, CaseIterable {
    case auto, always, never

    /// The value in the `-shm` file. An unknown value counts as `auto`.
    var word: UInt64 { self == .always ? 1 : self == .never ? 2 : 0 }
    init(word: UInt64) { self = word == 1 ? .always : word == 2 ? .never : .auto }
  }

  /// Applies to all later opens of the process, because a server also opens its file to inspect it or to install a
  /// snapshot, and the cached folios outlast those opens.
  package static var processSetting: Setting {
    get { Setting(word: processWord.load(ordering: .relaxed)) }
    set { processWord.store(newValue.word, ordering: .relaxed) }
  }
  private static let processWord = Atomic<UInt64>(0)

  package let setting: Setting
  /// The kernel may still use small pages, for example if its memory is fragmented.
  package let areRequested: Bool
  package let reason: String

  init(_ setting: Setting, on fileSystem: FileSystem, kernel: KernelVersion = .running, pageSize: Int32 = getpagesize())
  {
    self.setting = setting
    (areRequested, reason) =
      switch setting {
      case .always: (true, "the setting is always")
      case .never: (false, "the setting is never")
      // With pages of 16 or 64 KiB, one page fault would read 32 or 512 MiB.
      case .auto where pageSize != 4096: (false, "this kernel's huge pages are larger than 2 MiB")
      case .auto: Self.suitability(fileSystem, kernel)
      }
  }

  private static func suitability(_ fileSystem: FileSystem, _ kernel: KernelVersion) -> (Bool, String) {
    switch fileSystem {
    case .ext4 where kernel < KernelVersion(6, 16): (false, "ext4 has no large folios before Linux 6.16")
    case .ext4: (true, "ext4 has large folios")
    case .xfs where kernel < KernelVersion(6, 6): (false, "XFS writes back whole folios before Linux 6.6")
    case .xfs: (true, "XFS has large folios")
    case .overlay where kernel < KernelVersion(6, 6):
      (false, "the overlay may be on XFS, which writes back whole folios before Linux 6.6")
    case .overlay: (true, "the file system under the overlay may have large folios")
    case .tmpfs: (true, "tmpfs has large folios if it is mounted with the option huge")
    case .other: (false, "this file system is not known to benefit from large folios")
    }
  }
}
