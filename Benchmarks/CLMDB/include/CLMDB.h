// LMDB's C interface, bound at run time. A call costs one indirect jump, like a call into a linked shared library.
#pragma once
#include <stddef.h>
#include <sys/types.h>

typedef struct MDB_env MDB_env;
typedef struct MDB_txn MDB_txn;
typedef struct MDB_cursor MDB_cursor;
typedef unsigned int MDB_dbi;
typedef mode_t mdb_mode_t;
typedef struct MDB_val {
  size_t mv_size;
  void *mv_data;
} MDB_val;
typedef struct MDB_stat {
  unsigned int ms_psize, ms_depth;
  size_t ms_branch_pages, ms_leaf_pages, ms_overflow_pages, ms_entries;
} MDB_stat;
typedef enum MDB_cursor_op { MDB_NEXT = 8, MDB_SET_RANGE = 17 } MDB_cursor_op;
#define MDB_SUCCESS 0
#define MDB_NOTFOUND (-30798)

#include "lmdb_functions.h"

/// Looks up all functions in a handle from `dlopen`. Returns the name of the first missing one, or NULL.
const char *nt_lmdb_bind(void *library);

#define NT_WRAPPER(result, name, parameters, arguments) \
  extern result(*nt_##name) parameters; \
  static inline result name parameters { return nt_##name arguments; }
NT_LMDB_FUNCTIONS(NT_WRAPPER)
#undef NT_WRAPPER
