// The process's command-line arguments, as main receives them.
#pragma once

int nt_argument_count(void);

/// NULL if the index is out of range.
const char *nt_argument(int at);

/// Overwrites an argument from the byte `from` on. `ps` shows an x there.
void nt_hide_argument(int at, int from);
