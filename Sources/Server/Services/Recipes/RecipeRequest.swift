// The requests of the Lock and Election services, and the writes that serve them.
import NeedletailMessages

package enum RecipeRequest: Sendable {
  case lock(name: [UInt8], lease: Int64)
  case unlock(key: [UInt8])
  case campaign(name: [UInt8], lease: Int64, value: [UInt8])
  case proclaim(LeaderKey, value: [UInt8])
  case resign(LeaderKey)

  /// The size of the request's names, keys and values.
  var byteCount: Int {
    switch self {
    case .lock(let name, _): name.count
    case .unlock(let key): key.count
    case .campaign(let name, _, let value): name.count + value.count
    case .proclaim(let leader, let value): leader.name.count + leader.key.count + value.count
    case .resign(let leader): leader.name.count + leader.key.count
    }
  }
}

package enum RecipeWrite {
  case grantLease(ttl: Int64)
  case revokeLease(Int64)
  case delete(key: [UInt8])
  /// A TxnRequest that contains a write.
  case transaction([UInt8])
}

extension StatusError {
  /// Whether the same write may succeed later at this member.
  var isTransient: Bool { (code == .unavailable || self == .tooManyRequests || self == .noSpace) && self != .stopped }

  /// etcd's server runs these recipes through an internal client, whose errors reach the caller without their codes.
  var asRecipe: StatusError {
    switch code {
    // Keep the codes that tell a client whether to retry on another member.
    case .unavailable, .cancelled, .deadlineExceeded, .internal, .dataLoss: self
    default: StatusError(.unknown, message)
    }
  }
}
