// The command-line client, compatible with etcdctl. It reaches servers through the Client module. Of the server's code
// it uses only the parts that handle snapshot files and restore a data directory.
