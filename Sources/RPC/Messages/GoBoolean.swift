// Parses Booleans as Go's strconv.ParseBool does, which etcd and etcdctl use.

extension Bool {
  package init?(goSyntax text: String) {
    switch text {
    case "1", "t", "T", "true", "TRUE", "True": self = true
    case "0", "f", "F", "false", "FALSE", "False": self = false
    default: return nil
    }
  }
}
