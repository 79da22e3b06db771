// nghttp2: HPACK for the server. Tests also compare the server's HTTP/2 sessions with nghttp2's.
#pragma once
// With __USE_XOPEN, fd_set's member has another name than in the Glibc module, and Swift rejects a file that imports
// both.
#include <features.h>
#pragma push_macro("__USE_XOPEN")
#undef __USE_XOPEN
#include <sys/types.h>
#include <sys/select.h>
#pragma pop_macro("__USE_XOPEN")
#include <nghttp2/nghttp2.h>
