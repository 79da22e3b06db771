// One member's state machine and its data directory: commands of the log, applied in the server, in a replay and in
// the simulator by the same code. No thread, no socket and no clock.
