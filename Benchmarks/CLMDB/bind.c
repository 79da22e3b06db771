// The function pointers behind CLMDB.h.
#include "CLMDB.h"

#include <dlfcn.h>

#define DEFINE(result, name, parameters, arguments) result(*nt_##name) parameters;
NT_LMDB_FUNCTIONS(DEFINE)

const char *nt_lmdb_bind(void *library) {
#define BIND(result, name, parameters, arguments) \
  if (!(nt_##name = dlsym(library, #name))) return #name;
  NT_LMDB_FUNCTIONS(BIND)
  return NULL;
}
