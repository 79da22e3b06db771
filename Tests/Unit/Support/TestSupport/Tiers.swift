import Testing

extension Tag {
  /// `make test` leaves a test or suite with this tag to `make test-full`. It is for tests that need two seconds of CPU
  /// time or more, if a shorter test of the same kind stays. `.ci/unit-tests` reads the tag.
  @Tag package static var long: Self
}
