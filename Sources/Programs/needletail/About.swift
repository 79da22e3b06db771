// The server executable: flags, the configuration file, signals, and offline commands for a server's files. The
// server's logic is in the Server module and its dependencies.
