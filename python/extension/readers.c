/* Lists the read transactions of all processes. */
#include "engine.h"

/* Releases the list after an error. */
static void append_reader(void *context, int32_t pid, uint64_t txn_id) {
  PyObject **list = context;
  if (!*list) return;
  OWNED reader = Py_BuildValue("iK", (int)pid, (unsigned long long)txn_id);
  if (!reader || PyList_Append(*list, reader) < 0) Py_CLEAR(*list);
}

PyObject *readers_list(Environment *env, NO_PARAMETERS) {
  OWNED list = PyList_New(0);
  if (!list || !environment_enter(env)) return NULL;
  return succeeded(nt_readers(env->process.attachment->handle, append_reader, &list)) ? Py_XNewRef(list) : NULL;
}
