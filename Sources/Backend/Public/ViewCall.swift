// Keeps a scan or a cursor alive while a view of its key is in use.
//
// On a path that never returns, Swift 6.3's move checker destroys a variable right after its last mutating call, even if
// the call's result is still in use. It does respect a *borrow* inside the access, up to the end of that access. So
// `entries.next()` is not a method. It gets a property, calls the value, and sets the property, and the setter borrows.
//
// These are necessary: a mutating `callAsFunction`, a `nonmutating set`, and an owner that is loadable (no field
// is an existential, weak or generic, and there is no library evolution). Tests/Embedding's `lifetimes` checks it.

/// The outcome of `entries.next`, `cursor.key` or `cursor.entry`. Always call it at once, as in `try entries.next()`.
public struct ViewCall<View: ~Escapable>: ~Escapable {
  @usableFromInline let view: View?
  @usableFromInline let failure: ViewFailure?

  @_lifetime(copy view) @_transparent @usableFromInline
  init(_ view: View?, failure: ViewFailure?) {
    self.view = view
    self.failure = failure
  }

  /// Returns the view, or throws the error.
  @_lifetime(copy self) @_lifetime(self: copy self) @_transparent
  public mutating func callAsFunction() throws(DatabaseError) -> View? {
    if let failure { throw failure.error }
    return view
  }
}

/// A class, because the optimiser removes the release of nil. Destroying a nil `DatabaseError?` costs 12 instructions.
@usableFromInline final class ViewFailure {
  @usableFromInline let error: DatabaseError

  @usableFromInline init(_ error: DatabaseError) { self.error = error }
}
