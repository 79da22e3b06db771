// Assembles a server: the consensus, apply and checkpoint threads, the reactors, peer connections, metrics and logging.
// Request handlers belong in Services, and client protocols in Frontend.
