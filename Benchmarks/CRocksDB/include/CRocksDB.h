// RocksDB's C interface, bound at run time. A call costs one indirect jump, like a call into a linked shared library.
#pragma once
#include <stdbool.h>
#include <stddef.h>

typedef struct rocksdb_block_based_table_options_t rocksdb_block_based_table_options_t;
typedef struct rocksdb_cache_t rocksdb_cache_t;
typedef struct rocksdb_column_family_handle_t rocksdb_column_family_handle_t;
typedef struct rocksdb_envoptions_t rocksdb_envoptions_t;
typedef struct rocksdb_filterpolicy_t rocksdb_filterpolicy_t;
typedef struct rocksdb_ingestexternalfileoptions_t rocksdb_ingestexternalfileoptions_t;
typedef struct rocksdb_iterator_t rocksdb_iterator_t;
typedef struct rocksdb_options_t rocksdb_options_t;
typedef struct rocksdb_pinnableslice_t rocksdb_pinnableslice_t;
typedef struct rocksdb_readoptions_t rocksdb_readoptions_t;
typedef struct rocksdb_snapshot_t rocksdb_snapshot_t;
typedef struct rocksdb_sstfilewriter_t rocksdb_sstfilewriter_t;
typedef struct rocksdb_t rocksdb_t;
typedef struct rocksdb_writebatch_t rocksdb_writebatch_t;
typedef struct rocksdb_writeoptions_t rocksdb_writeoptions_t;
enum { rocksdb_lz4_compression = 4 };

#include "rocksdb_functions.h"

/// Looks up all functions in a handle from `dlopen`. Returns the name of the first missing one, or NULL.
const char *nt_rocksdb_bind(void *library);

#define NT_WRAPPER(result, name, parameters, arguments) \
  extern result(*nt_##name) parameters; \
  static inline result name parameters { return nt_##name arguments; }
NT_ROCKSDB_FUNCTIONS(NT_WRAPPER)
#undef NT_WRAPPER
