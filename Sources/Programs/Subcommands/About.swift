// The subcommands of the `needletail` program: `db` and `wal`, which work on a stopped server's files, and `cluster`.
// They know nothing of the server's flags or threads.
