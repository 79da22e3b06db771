// Reactors, their connections, and the parsing of bytes into frames, HTTP headers and HTTP/2 streams. Requests are
// served elsewhere: this module uses no store and no service. Apart from TLS handshakes, it works on the reactor's
// thread.
