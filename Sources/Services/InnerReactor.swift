// Threads of the server that ask it as clients do: answers find them by the number of a reactor that does not exist.

/// All in one place: two with one number would take each other's answers.
package enum InnerReactor: UInt16 {
  case logins = 0xfffb
  case comparison, snapshots, members, recipes

  /// Real ones have lower numbers.
  package static var first: UInt16 { logins.rawValue }
}
