// Request handlers: keys, leases, watches, locks and elections, snapshots, hashes and maintenance, and the apply step that
// feeds them. This module knows neither sockets nor protocols. Responses go to a `ReplySink`.
