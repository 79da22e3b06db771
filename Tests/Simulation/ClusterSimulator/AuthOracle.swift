// The expected permissions at each log index. There are two users: root, and an operator who sometimes has the root
// role.

import NeedletailMember
import NeedletailMessages

enum AuthChange: Equatable {
  case addUser(String)
  case grantRoot(String)
  case revokeRoot(String)
  case enable
  case disable

  var request: (tag: CommandTag, body: [UInt8]) {
    switch self {
    case .addUser(let name):
      var request = UserAddRequest()
      request.name = name
      return (.userAdd, request.encoded())
    case .grantRoot(let name): return (.userGrantRole, UserRoleRequest(user: name, role: "root").encoded())
    case .revokeRoot(let name): return (.userRevokeRole, UserRoleRequest(user: name, role: "root").encoded())
    case .enable: return (.authEnable, [])
    case .disable: return (.authDisable, [])
    }
  }
}

struct AuthOracle {
  struct State {
    var index: UInt64 = 0
    var isEnabled = false
    var users: Set<String> = []
    var roots: Set<String> = []

    func permits(_ caller: Proposer) -> Bool {
      guard isEnabled, case .user(let user) = caller else { return !isEnabled }
      return roots.contains(String(decoding: user.name, as: UTF8.self))
    }
  }

  private var states = [State()]
  /// The last change whose response its client has received.
  var acknowledgedIndex: UInt64 = 0

  var latest: State { states[states.count - 1] }

  func state(at index: UInt64) -> State { states.last { $0.index <= index } ?? State() }

  /// Records a successful change. Each entry counts once.
  mutating func apply(_ change: AuthChange, at index: UInt64) {
    var state = latest
    guard index > state.index else { return }
    state.index = index
    switch change {
    case .addUser(let name): state.users.insert(name)
    case .grantRoot(let name): state.roots.insert(name)
    case .revokeRoot(let name): state.roots.remove(name)
    case .enable, .disable: state.isEnabled = change == .enable
    }
    states.append(state)
  }

  /// Whether the state at `index`, or any later one, permits the caller's request.
  func mayHavePermitted(_ caller: Proposer, since index: UInt64) -> Bool {
    state(at: index).permits(caller) || states.contains { $0.index > index && $0.permits(caller) }
  }
}
