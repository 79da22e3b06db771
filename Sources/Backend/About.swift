// The engine: a copy-on-write B+tree in one file, with snapshots for any number of readers and one writer. Keys and
// values are plain bytes. It knows nothing of revisions, logs or the network, and depends on no other package.
//
// Start with the tour in docs/internals/engine.md. It gives a reading order: open, get, put, publish, checkpoint, reuse.
