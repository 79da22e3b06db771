import NeedletailSystem

package struct BenchError: SystemFailure, CustomStringConvertible {
  package let description: String
  package init(_ description: String) { self.description = description }
  package init(_ error: SystemError) { description = "cannot \(error)" }
}
