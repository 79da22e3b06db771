// Name resolution: SRV records for discovery, and the addresses and names of hosts.
