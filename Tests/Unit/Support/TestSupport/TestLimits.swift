// The limits of the fixtures' reactors: the defaults, with timeouts that only a hang reaches.
import NeedletailTransport

extension ReactorLimits {
  package static var forTests: Self {
    var limits = Self()
    (limits.greeting_ms, limits.stall_ms, limits.leave_ms, limits.linger_ms) = (day_ms, day_ms, day_ms, day_ms)
    return limits
  }
}

extension HTTP2Limits {
  package static var forTests: Self {
    var limits = Self()
    (limits.stall_ms, limits.keepAlive_ms, limits.keepAliveTimeout_ms) = (day_ms, day_ms, day_ms)
    return limits
  }
}
