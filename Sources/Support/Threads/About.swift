// Threads, locks, clocks and the lock-free MPSC queue. Other modules create their threads through this one. It knows
// nothing about message contents or servers.
