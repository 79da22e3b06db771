// Whole clusters in one thread: the server's real parts on simulated disks, network and time, and the invariants that
// every step must keep. Production code does not belong here. For tests only.
