// The client protocols, each a `Frontend` behind one `Router`, and the interceptors that every call passes through. The
// services handle the requests. Nothing here does file I/O or waits for another thread.
