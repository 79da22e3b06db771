// Reads the database file into the page cache once, after the start (see `FileWarmer`).
import NeedletailBackend
import NeedletailThreads

package final class WarmThread: WorkerService {
  private let path: String
  private let hugePages: Bool
  let worker = Worker<Never>("warm", niceness: 15)

  package init(path: String, hugePages: Bool) { (self.path, self.hugePages) = (path, hugePages) }

  func run() {
    guard let warmer = FileWarmer(path: path, hugePages: hugePages) else { return }
    while !worker.isStopping, warmer.step() {}
  }
}
