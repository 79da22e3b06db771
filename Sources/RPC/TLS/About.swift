// TLS with OpenSSL: an endpoint's verification policy, and a connection's encryption and decryption over memory
// buffers. The module has no sockets and no threads; the server's transport and the client supply them.
