/* The module's initialization, and helpers for all types. */
#include "engine.h"

#include <time.h>

unsigned long process_generation = 1;
PyTypeObject *EnvironmentType, *DatabaseType, *TransactionType, *CursorType, *IteratorType, *ViewType;

static void count_fork(void) { process_generation++; }

void free_object(void *object) {
  PyTypeObject *type = Py_TYPE((PyObject *)object);
  ((freefunc)PyType_GetSlot(type, Py_tp_free))(object);
  Py_DECREF(type);
}

PyObject *return_self(PyObject *self, NO_PARAMETERS) { return Py_NewRef(self); }

bool yield_to_threads(void) {
  if (!Py_IsInitialized()) return false;
  PyThreadState *thread = PyEval_SaveThread();
  nanosleep(&(struct timespec){.tv_nsec = 50000}, NULL);
  PyEval_RestoreThread(thread);
  return true;
}

static bool add_type(PyObject *module, PyType_Spec *spec, PyTypeObject **type) {
  *type = (PyTypeObject *)PyType_FromSpec(spec);
  return *type && PyModule_AddType(module, *type) == 0;
}

static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT,
    .m_name = "needletail._engine",
    .m_doc = "The binding of libneedletail. Import its classes from needletail.",
    .m_size = -1,
};

PyMODINIT_FUNC PyInit__engine(void) {
  if (pthread_atfork(NULL, NULL, count_fork) != 0) return PyErr_NoMemory();
  OWNED module = PyModule_Create(&definition);
  bool ready = module && import_errors() && shutdown_install() &&
               add_type(module, &environment_spec, &EnvironmentType) &&
               add_type(module, &database_spec, &DatabaseType) &&
               add_type(module, &transaction_spec, &TransactionType) && add_type(module, &cursor_spec, &CursorType) &&
               add_type(module, &iterator_spec, &IteratorType) && add_type(module, &view_spec, &ViewType) &&
               PyModule_AddStringConstant(module, "VERSION", NEEDLETAIL_VERSION) == 0;
  return ready ? Py_NewRef(module) : NULL;
}
