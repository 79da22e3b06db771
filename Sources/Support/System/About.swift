// The plumbing that every other module may use: threads and clocks, the output buffer, text, files and sockets. It needs only
// the C library, and knows no messages, storage or servers.
