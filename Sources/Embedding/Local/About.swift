// Local reads: reading a replica's store from another process on its host, through the engine's shared mapping.
// The module does not import MVCC, so that the C library stays free of the server's messages.
