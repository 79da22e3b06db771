// A connection's life, step by step, and what becomes of a step that it does not have.
import Testing

@testable import NeedletailTransport

@Suite struct ConnectionPhaseTests {
  private static func connection() -> ReactorConnection {
    ReactorConnection(descriptor: -1, slot: 0, generation: 1, limits: ReactorLimits())
  }

  /// Whether this build traps on mistakes.
  private static var hasAssertions: Bool {
    var hasThem = false
    assert(
      {
        hasThem = true
        return true
      }())
    return hasThem
  }

  @Test func aLifeGoesForward() {
    var connection = Self.connection()
    #expect(connection.phase == .greeting && !connection.isFinishing)
    connection.greet()
    connection.greet()
    #expect(connection.phase == .serving && !connection.isFinishing)
    connection.finish()
    connection.finish()
    // A protocol that is known only now changes nothing.
    connection.greet()
    #expect(connection.phase == .finishing && connection.isFinishing)
    connection.enter(.lingering)
    connection.finish()
    #expect(connection.phase == .lingering && connection.isFinishing)
    connection.die()
    connection.die()
    connection.finish()
    #expect(connection.phase == .dead && connection.isFinishing)
  }

  /// From any phase there is a way to the end, and none back.
  @Test func noStepLeadsBack() throws {
    let phases = ConnectionPhase.allCases
    for (place, phase) in phases.enumerated() {
      for earlier in phases[...place] { #expect(!phase.mayBecome(earlier), "\(phase) to \(earlier)") }
      if phase != .dead { #expect(phase.mayBecome(.dead)) }
    }
    #expect(!ConnectionPhase.greeting.mayBecome(.lingering) && !ConnectionPhase.serving.mayBecome(.lingering))
  }

  @Test func aProtocolIsDecidedOnce() {
    let kept = UnsafeMutableRawPointer(bitPattern: 64)
    func speaksNative(_ connection: ReactorConnection) -> Bool {
      if case .native(let found) = connection.payload { found == kept } else { false }
    }
    var connection = Self.connection()
    connection.keep(.native(nil))
    connection.keep(.native(kept))
    #expect(speaksNative(connection) && !connection.isFinishing)
    // A build with assertions would end here.
    guard !Self.hasAssertions else { return }
    connection.keep(.http(nil))
    #expect(speaksNative(connection) && connection.isFinishing)
  }

  @Test func oneStreamingAnswerAtATime() {
    var connection = Self.connection()
    connection.beginStreaming()
    #expect(connection.isProducing && !connection.mayRespond && connection.deferredResponses == 1)
    connection.endStreaming()
    #expect(!connection.isProducing && connection.mayRespond && connection.deferredResponses == 0)
    guard !Self.hasAssertions else { return }
    connection.endStreaming()
    #expect(connection.isFinishing && connection.deferredResponses == 0)
  }
}
