// The key range of a command line: KEY, KEY END, --prefix or --from-key.

import NeedletailClient

extension ParsedLine {
  /// Returns the range that the arguments and flags select, with etcdctl's rules and error messages.
  func keyRange(_ command: String) throws(Failure) -> KeyRange {
    let isPrefix = isOn(.prefix)
    let isFrom = isOn(.fromKey)
    if isPrefix && isFrom {
      throw .arguments("`--prefix` and `--from-key` cannot be set at the same time, choose one")
    }
    guard let key = arguments.first, arguments.count <= 2 else {
      throw .arguments("\(command) command needs one argument as key and an optional argument as range_end")
    }
    guard arguments.count == 2 else { return isPrefix ? .prefix(key) : isFrom ? .from(key) : .key(key) }
    if isPrefix || isFrom {
      throw .arguments("too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
    }
    return .range(key, end: arguments[1])
  }
}
