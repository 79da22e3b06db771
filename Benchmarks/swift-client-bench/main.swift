// Measures gets through the public Swift client, which needletail-bench does not use. Prints one JSON line.
import Glibc
import NeedletailClient

let arguments = CommandLine.arguments
guard arguments.count == 4, let tasks = Int(arguments[2]), let gets = Int(arguments[3]), tasks > 0, gets > 0 else {
  print("usage: swift-client-bench HOST:PORT TASKS GETS_PER_TASK\nOverwrites the key /bench-records/swift-client.")
  exit(2)
}

let key = "/bench-records/swift-client"
let client = try Client(endpoints: [try Endpoint(arguments[1])])
try await client.put(key, String(repeating: "v", count: 256))
let took = try await ContinuousClock().measure {
  try await withThrowingDiscardingTaskGroup { group in
    for _ in 0..<tasks {
      group.addTask { [client, key, gets] in
        for _ in 0..<gets where try await client.get(key)?.value.count != 256 {
          fatalError("a get returned a wrong value")
        }
      }
    }
  }
}
let rate = Int(Double(tasks * gets) / (took / .seconds(1)))
print(#"{"tasks": \#(tasks), "gets": \#(tasks * gets), "ops_per_s": \#(rate)}"#)
