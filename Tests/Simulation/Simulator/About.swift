// Simulated hardware: disks that lose, tear and fail writes, virtual time, and a network. It implements the device
// interfaces of the engine and the WAL, and knows nothing of their formats. For tests only.
