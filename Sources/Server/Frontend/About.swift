// The client protocols, each a `Frontend` behind one `Router`, the interceptors that every call passes through, and the
// log of slow calls. The services handle the requests. Nothing here does file I/O or waits for another thread.
