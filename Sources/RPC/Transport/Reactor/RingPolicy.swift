// When a reactor uses io_uring, and how much memory its ring gets.

import CUring

/// Which transport a reactor uses.
@usableFromInline
package enum ReactorKind: String, Sendable, CaseIterable {
  /// io_uring where the kernel and its sandbox allow it and it causes no iowait, else epoll.
  case auto
  case ioUring = "io_uring"
  case epoll

  /// Whether to use a working ring with these features. Older kernels count every wait in a ring as iowait, so an idle
  /// server would look like a stalled disk.
  func accepts(ringFeatures: UInt32) -> Bool {
    self == .auto ? ringFeatures & NT_RING_FEAT_NO_IOWAIT != 0 : self == .ioUring
  }
}

/// A ring's share of the receive buffers. The kernel uses them in rotation, so even a light load makes all resident.
struct ReceiveBuffers {
  /// For all reactors together.
  static var bytesMax: Int { 16 << 20 }

  /// A power of two.
  private(set) var count: UInt32 = 512
  private(set) var size: UInt32 = 8 << 10

  /// Halves the size and the count in turn. The count limits the connections of a batch, and a smaller size needs more
  /// completions for a large request.
  init(reactors: Int) {
    while reactors * Int(count * size) > Self.bytesMax {
      if size >= 16 * count { size /= 2 } else { count /= 2 }
    }
  }
}
