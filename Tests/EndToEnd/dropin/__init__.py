"""Needletail in the place of etcd: the same configuration, supervisors, clients and certificates."""
