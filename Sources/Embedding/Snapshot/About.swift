// Snapshot files: hot backups, restores and compacted copies of a database. This is a separate module so that embedding
// the engine needs neither zstd nor OpenSSL. It contains no server code.
