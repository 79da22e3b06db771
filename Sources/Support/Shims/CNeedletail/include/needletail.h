// The umbrella header of the C shims: static inline functions for what Swift cannot express. There is one umbrella,
// because SwiftPM's incremental builds notice changes to this file only.
#pragma once
#include "memory.h"
#include "crc32c.h"
#include "files.h"
#include "forks.h"
#include "faults.h"
#include "sandbox.h"
#include "sockets.h"
#include "spares.h"
#include "threads.h"
