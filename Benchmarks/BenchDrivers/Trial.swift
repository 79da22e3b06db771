/// One configuration under one load.
package struct Trial {
  /// One measurement.
  package struct Attempt {
    /// The measured fields of the result. Nil if the measurement is discarded.
    package var fields: JSONLine?
    /// For the progress line.
    package var text = ""
    /// The share of the machine that other work took. Nil if that is too little to matter.
    package var disturbance: Double?

    package init(fields: JSONLine? = nil, text: String = "", disturbance: Double? = nil) {
      (self.fields, self.text, self.disturbance) = (fields, text, disturbance)
    }
  }

  package let label: String
  /// The fields of the result that say what is measured.
  package let fields: JSONLine
  /// The estimated duration.
  package let seconds: Double
  /// False if a second attempt would do other work than the first, as after inserts.
  package var isRepeatable = true
  /// Whether it can still run. A target's write limit may prevent that.
  package var isPossible: () -> Bool = { true }
  package let attempt: (_ repetition: Int) throws -> Attempt

  package init(
    label: String, fields: JSONLine, seconds: Double, isRepeatable: Bool = true,
    isPossible: @escaping () -> Bool = { true }, attempt: @escaping (_ repetition: Int) throws -> Attempt
  ) {
    (self.label, self.fields, self.seconds, self.isRepeatable, self.isPossible, self.attempt) = (
      label, fields, seconds, isRepeatable, isPossible, attempt
    )
  }
}
