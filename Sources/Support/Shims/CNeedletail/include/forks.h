// Keeps `fork` out of code that a child could not resume.
#pragma once

/// Between these calls, `fork` in another thread waits. They nest. The caller must not wait indefinitely for a thread
/// that may fork.
void nt_delay_forks(void);
void nt_allow_forks(void);

/// As `nt_delay_forks`, but fails if it would have to wait for a fork. 0 or an error number.
int nt_try_delay_forks(void);

/// As `pthread_atfork`, but `prepare` runs once no thread delays the fork any more. A handler of `pthread_atfork` would
/// run earlier, and could take a lock that such a thread needs. 0 or an error number.
int nt_at_fork(void (*prepare)(void), void (*parent)(void), void (*child)(void));
