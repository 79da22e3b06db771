// zlib: decompresses client requests.
#pragma once
#include <zlib.h>

/// Initializes a stream for gzip. inflateInit2 is a macro, which Swift does not import.
static inline int nt_gunzip_begin(z_stream *stream) { return inflateInit2(stream, 16 + MAX_WBITS); }
