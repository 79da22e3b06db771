// Default seccomp profiles deny io_uring. The tests then use only the fallbacks, and report a skip.
import CUring
import Testing

/// Nil without io_uring. Asks the kernel directly, because a bug in the product's probe could turn failures into skips.
package let ioUringFeatures: UInt32? = {
  var ring = io_uring()
  // Linux 6.0 added this flag, and also the newest operation that a reactor needs: multishot receive.
  guard io_uring_queue_init(2, &ring, IORING_SETUP_SINGLE_ISSUER) == 0 else { return nil }
  defer { io_uring_queue_exit(&ring) }
  return ring.features
}()

private var hasIOUring: Bool { ioUringFeatures != nil }

/// The I/O methods that this machine can test.
package func ioMethods<Method>(fallback: Method, ioUring: Method) -> [Method] {
  hasIOUring ? [fallback, ioUring] : [fallback]
}

extension Trait where Self == ConditionTrait {
  package static var needsIOUring: Self {
    .enabled(if: hasIOUring, "io_uring is unavailable, so the other tests use only epoll and pwritev2")
  }
}
