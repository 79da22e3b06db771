// gRPC for needletailctl, so that it also works with etcd. The module translates the client's native frames, and so
// reuses its retries, logins, watches and leases. It is separate so that the public client library does not need
// nghttp2.
