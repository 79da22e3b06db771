// One Raft member as a deterministic state machine: it takes inputs and returns what to store, send and apply. The
// module imports nothing, not even Glibc's clock. The caller provides storage, network and time.
