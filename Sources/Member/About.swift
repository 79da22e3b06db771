// One member: its policy (`Core`), what its threads share (`Shared`), the peer protocol (`Wire`), its state machine and its data
// directory. The server and the simulator run the same code. It starts no thread and opens no socket.
