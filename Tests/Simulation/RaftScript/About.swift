// Replays published scripts of Raft's behaviour against `Raft`, and compares every line. For tests only.
