// The command-line tool for the simulator, the Raft scripts and the history checker. Their code is in Tests/Simulation.
