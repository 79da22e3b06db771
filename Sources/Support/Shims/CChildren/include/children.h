// Child processes. Swift cannot call fork, and posix_spawn cannot set a parent-death signal.
#pragma once
#include <sys/types.h>

/// Forks a process that has this name in `ps`, adopts its orphaned descendants, and receives `death_signal` when the
/// calling thread ends. Returns as fork does. The caller must have no other threads.
pid_t nt_fork_supervisor(const char *_Nonnull name, int death_signal);

/// As posix_spawnp, with an empty signal mask. Unless `death_signal` is 0, the child receives it when the calling
/// thread ends. Returns 0 or an error number.
int nt_spawn(pid_t *_Nonnull child, char *_Nullable const *_Nonnull arguments, char *_Nullable const *_Nonnull environment,
             int death_signal);
