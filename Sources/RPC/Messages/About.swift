// The data that clients and servers exchange: messages, frames, status codes with etcd's texts, the JSON mapping and
// the RPC table. Much of it is generated from proto/. This module has no I/O, storage or policy.
