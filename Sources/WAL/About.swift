// The write-ahead log: indexed entries in segment files, made durable by group commit and replayed after a crash. Entry
// payloads are opaque. The module does not depend on the engine or on sockets.
