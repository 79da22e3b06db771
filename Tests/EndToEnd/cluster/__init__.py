"""Several members: elections, membership, partitions, recovery and upgrades."""
