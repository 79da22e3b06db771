"""Needletail in the place of etcd: the same API, flags, clients, metrics and snapshots."""
