// Overrides the CPU features that this process detects.
#pragma once

/// Switches the search of key heads between scalar and vector instructions. Returns 0 if this CPU offers no such
/// choice.
int nt_search_one_by_one(int on);
