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

// The thread sanitizer marks each mutating call. Swift 6.3 takes the mark on a temporary `ViewCall` for an escape, and
// rejects the properties and all their callers. Swift cannot test for a sanitizer, so such a build defines this name and
// gets methods, which lack the guarantee above. Do not disable the lifetime diagnostics instead: the optimiser then
// frees arrays whose spans are in use.
#if THREAD_SANITIZER
  extension Entries {
    /// Replaces the property `next`.
    @_lifetime(&self) @_lifetime(self: copy self)
    public mutating func next() throws(DatabaseError) -> TreeEntry? { try nextEntry() }
  }

  extension TreeCursor {
    /// Replaces the property `key`.
    @_lifetime(&self) @_lifetime(self: copy self)
    public mutating func key() throws(DatabaseError) -> RawSpan? { try currentKey() }

    /// Replaces the property `entry`.
    @_lifetime(&self) @_lifetime(self: copy self)
    public mutating func entry() throws(DatabaseError) -> TreeEntry? { try currentEntry() }
  }

  extension UpdateCursor {
    /// Replaces the property `key`.
    @_lifetime(borrow self)
    public func key() throws(DatabaseError) -> RawSpan? { try currentKey() }
  }
#endif
