/* The module's initialization, and helpers for all types. */
#include "engine.h"

#include <time.h>

unsigned long process_generation = 1;

static void count_fork(void) { process_generation++; }

const Types *types_of(PyTypeObject *type) {
  /* A subclass does not inherit the module, and the stable ABI of 3.11 lacks PyType_GetModuleByDef. */
  for (PyTypeObject *base; (base = PyType_GetSlot(type, Py_tp_base)) != &PyBaseObject_Type;) type = base;
  return PyType_GetModuleState(type);
}

unsigned long thread_identity(void) {
  static unsigned long last;
  static _Thread_local unsigned long identity;
  if (!identity) identity = ++last;
  return identity;
}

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
  *type = (PyTypeObject *)PyType_FromModuleAndSpec(module, spec, NULL);
  return *type && PyModule_AddType(module, *type) == 0;
}

/* Runs in each interpreter that imports the module. Python admits only those that share the GIL, which protects the
 * static variables. */
static int execute(PyObject *module) {
  static bool counts_forks;
  if (!counts_forks && pthread_atfork(NULL, NULL, count_fork) != 0) {
    PyErr_NoMemory();
    return -1;
  }
  counts_forks = true;
  Types *types = PyModule_GetState(module);
  bool ready = import_errors() && shutdown_install() && add_type(module, &environment_spec, &types->environment) &&
               add_type(module, &database_spec, &types->database) &&
               add_type(module, &transaction_spec, &types->transaction) &&
               add_type(module, &cursor_spec, &types->cursor) && add_type(module, &iterator_spec, &types->iterator) &&
               add_type(module, &limited_iterator_spec, &types->limited_iterator) &&
               add_type(module, &range_iterator_spec, &types->range_iterator) &&
               add_type(module, &view_spec, &types->view) && add_type(module, &local_store_spec, &types->local_store) &&
               add_type(module, &page_count_spec, &types->page_count) &&
               (types->key_value = PyStructSequence_NewType(&key_value_description)) &&
               PyModule_AddType(module, types->key_value) == 0 &&
               PyModule_AddStringConstant(module, "VERSION", NEEDLETAIL_VERSION) == 0;
  return ready ? 0 : -1;
}

static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT,
    .m_name = "needletail._engine",
    .m_doc = "The binding of libneedletail. Import its classes from needletail.",
    .m_size = sizeof(Types),
    .m_slots = (PyModuleDef_Slot[]){{Py_mod_exec, execute}, {0}},
};

static void receive_warnings(void) { nt_on_warning(keep_warning); }

PyMODINIT_FUNC PyInit__engine(void) {
  /* Each interpreter imports the module, possibly while another one opens a file. */
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, receive_warnings);
  return PyModuleDef_Init(&definition);
}
