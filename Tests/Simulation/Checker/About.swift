// Checks recorded client histories for linearizability. It does not depend on the server or the simulator. For tests
// only.
