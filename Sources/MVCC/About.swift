// etcd's revisions, history, leases and transactions on top of the engine's trees. There is one writer and any number
// of readers. The module owns no thread, socket or Raft log, and no command's result depends on a clock.
