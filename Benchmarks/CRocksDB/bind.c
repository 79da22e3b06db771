// The function pointers behind CRocksDB.h.
#include "CRocksDB.h"

#include <dlfcn.h>

#define DEFINE(result, name, parameters, arguments) result(*nt_##name) parameters;
NT_ROCKSDB_FUNCTIONS(DEFINE)

const char *nt_rocksdb_bind(void *library) {
#define BIND(result, name, parameters, arguments) \
  if (!(nt_##name = dlsym(library, #name))) return #name;
  NT_ROCKSDB_FUNCTIONS(BIND)
  return NULL;
}
