// The phases of a connection, and the handling of invalid transitions.
import Testing

@testable import NeedletailTransport

@Suite struct ConnectionPhaseTests {
  private static func connection() -> ReactorConnection {
    ReactorConnection(descriptor: -1, slot: 0, generation: 1, limits: ReactorLimits())
  }

  /// Every test build has assertions, so an invalid transition traps there instead of closing the connection.
  private func expectAssertion(_ result: ExitTest.Result?, about step: String) {
    let errors = String(decoding: result?.standardErrorContent ?? [], as: UTF8.self)
    #expect(errors.contains("a connection can't go \(step)"))
  }

  @Test func repeatedOrLateLifecycleEventsNeverMoveAConnectionBackToAnEarlierPhase() {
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

  /// Every phase can reach `dead`, and none can return to an earlier phase.
  @Test func aConnectionNeverReturnsToAnEarlierStateAndCanCloseFromAnyState() throws {
    let phases = ConnectionPhase.allCases
    for (place, phase) in phases.enumerated() {
      for earlier in phases[...place] { #expect(!phase.mayBecome(earlier), "\(phase) to \(earlier)") }
      if phase != .dead { #expect(phase.mayBecome(.dead)) }
    }
    #expect(!ConnectionPhase.greeting.mayBecome(.lingering) && !ConnectionPhase.serving.mayBecome(.lingering))
  }

  @Test func aConnectionStaysOpenWhenItsNativeProtocolStateIsReplaced() {
    let kept = UnsafeMutableRawPointer(bitPattern: 64)
    func speaksNative(_ connection: ReactorConnection) -> Bool {
      if case .native(let found) = connection.payload { found == kept } else { false }
    }
    var connection = Self.connection()
    connection.keep(.native(nil))
    connection.keep(.native(kept))
    #expect(speaksNative(connection) && !connection.isFinishing)
  }

  @Test func changingAConnectionsProtocolFailsAnAssertion() async {
    let result = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
      var connection = ConnectionPhaseTests.connection()
      connection.keep(.native(nil))
      connection.keep(.http(nil))
    }
    expectAssertion(result, about: "from native")
  }

  @Test func aConnectionAllowsNoOtherResponseUntilItsStreamingResponseEnds() {
    var connection = Self.connection()
    connection.beginStreaming()
    #expect(connection.isProducing && !connection.mayRespond && connection.deferredResponses == 1)
    connection.endStreaming()
    #expect(!connection.isProducing && connection.mayRespond && connection.deferredResponses == 0)
  }

  @Test func endingAStreamingResponseTwiceFailsAnAssertion() async {
    let result = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
      var connection = ConnectionPhaseTests.connection()
      connection.beginStreaming()
      connection.endStreaming()
      connection.endStreaming()
    }
    expectAssertion(result, about: "to the end of no streaming answer")
  }
}
