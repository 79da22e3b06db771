/// A subcommand's flag.
struct Flag: Sendable {
  let name: String
  /// It needs no value, and takes a Boolean only after `=`.
  let isSwitch: Bool
  /// The default value, as shown in the help.
  let standard: String
  let help: String

  init(_ name: String, isSwitch: Bool = false, standard: String = "", _ help: String) {
    (self.name, self.isSwitch, self.standard, self.help) = (name, isSwitch, standard, help)
  }
}
