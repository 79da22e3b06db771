// Request handlers: keys, leases, watches, locks and elections, snapshots, hashes and maintenance. This module knows
// neither sockets nor protocols. Responses go to a `ReplySink`.
