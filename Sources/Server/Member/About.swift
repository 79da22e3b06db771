// One member: its policy (`Core`), the state that its threads share (`CrossThread`), the peer protocol (`Wire`), its
// state machine and its data directory. The server and the simulator run the same code. The module starts no thread and
// opens no socket.
