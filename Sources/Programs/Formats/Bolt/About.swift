// Reads and writes bbolt files, the format of etcd's database and snapshots. The module knows buckets and their sorted
// pairs, but not what etcd stores in them.
