// Restores a snapshot into a data directory, and converts snapshots from and to etcd's format. No server needs this module.
