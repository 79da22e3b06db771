// The text formats for key-value pairs that several programs read: LMDB's dumps, and JSON lines. `RecordReader` reads
// both. The module opens no file and knows no store.
