// YAML documents as plain values, for the server's configuration file and the benchmark's matrix files. This module
// does not interpret the values.
