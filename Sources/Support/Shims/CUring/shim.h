// liburing, and the static inline wrappers the WAL and the reactor call.
#pragma once
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
// liburing 2.3's header needs these first. With __USE_XOPEN, fd_set's member has another name than in the Glibc module,
// and Swift rejects a file that imports both.
#include <features.h>
#pragma push_macro("__USE_XOPEN")
#undef __USE_XOPEN
#include <sys/types.h>
#include <sys/select.h>
#pragma pop_macro("__USE_XOPEN")
#include <liburing.h>
// liburing has version macros only since 2.4. This flag came with 2.3.
#ifndef IORING_SETUP_DEFER_TASKRUN
#error "Needletail needs liburing 2.3 or newer (package liburing-dev)"
#else
#include "wal_ring.h"
#include "reactor_ring.h"
#include "reactor_probe.h"
#endif
