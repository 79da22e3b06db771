// Default seccomp profiles deny io_uring. The tests then use only the fallbacks, and report a skip.
import CUring
import Testing

/// Asks the kernel directly. With the product's own probe, a bug in the product could turn failures into skips.
private let hasIOUring: Bool = {
  var ring = io_uring()
  // Linux 6.0 added this flag, and also the newest operation that a reactor needs: multishot receive.
  guard io_uring_queue_init(2, &ring, IORING_SETUP_SINGLE_ISSUER) == 0 else { return false }
  io_uring_queue_exit(&ring)
  return true
}()

/// The I/O methods that this machine can test.
package func ioMethods<Method>(fallback: Method, ioUring: Method) -> [Method] {
  hasIOUring ? [fallback, ioUring] : [fallback]
}

extension Trait where Self == ConditionTrait {
  package static var needsIOUring: Self {
    .enabled(if: hasIOUring, "io_uring is unavailable, so the other tests use only epoll and pwritev2")
  }
}
