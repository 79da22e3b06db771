// Has the database file read into the page cache after the start, so that few reads wait for the disk.
import NeedletailBackend

package final class CacheWarming: Service {
  private let database: Database

  package init(_ database: Database) { self.database = database }

  package func start() { database.startWarming() }

  /// Closing the database ends the warming.
  package func stop() {}
}
