// Umbrella of the header-only C shims: what Swift cannot say, as static inline functions.
// One umbrella, because SwiftPM's incremental builds notice a change of this file only.
#pragma once
#include "memory.h"
#include "crc32c.h"
#include "heads.h"
#include "lookups.h"
#include "files.h"
#include "faults.h"
#include "sockets.h"
#include "threads.h"
