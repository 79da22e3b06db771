/* Objects and functions that the files of needletail._engine share.
 *
 * The GIL protects every field. Python code can end any transaction, and it can run almost anywhere: in an iterator, in
 * __bool__ or __buffer__, and in a finalizer whenever a tuple, list, memoryview or exception is allocated. Every method
 * therefore works in three steps:
 *
 *   1. Convert the arguments.
 *   2. Enter the transaction, call the library, and make "raw" results: bytes or View objects. Allocating these runs no
 *      Python code.
 *   3. Wrap the raw results. Handles and pointers of the library are no longer used.
 *
 * Step 2 may release the GIL, but only while the transaction is marked busy. Other threads wait for that to end.
 *
 * Any tree may be compressed, so a value must become a raw result before the next get, or its cursor's next move.
 */
#ifndef ENGINE_H
#define ENGINE_H

#define Py_LIMITED_API 0x030B0000
#include <Python.h>
#include <structmember.h>

#include <needletail.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <string.h>

/* The headers of Python 3.12 and 3.13 omit the reference that 3.11 needs, whatever Py_LIMITED_API says. */
#undef Py_RETURN_NONE
#define Py_RETURN_NONE return Py_NewRef(Py_None)

/* A node of a circular list that owns no references. */
typedef struct Link {
  struct Link *previous, *next;
} Link;

static inline void link_init(Link *head) { head->previous = head->next = head; }
static inline bool link_is_empty(const Link *head) { return head->next == head; }
static inline void link_insert(Link *head, Link *link) {
  *link = (Link){head, head->next};
  head->next = head->next->previous = link;
}
static inline void link_remove(Link *link) {
  link->previous->next = link->next;
  link->next->previous = link->previous;
}
#define LINK_OWNER(Type, node) ((Type *)((char *)(node) - offsetof(Type, link)))

/* The inode is 0 if the file is unknown. */
typedef struct {
  uint64_t device, inode;
} FileID;

#define NO_BYTES ((nt_bytes){"", 0})
static inline nt_bytes drop_first(nt_bytes bytes, size_t count) {
  return (nt_bytes){(const char *)bytes.data + count, bytes.size - count};
}
static inline bool starts_with(nt_bytes bytes, nt_bytes prefix) {
  return bytes.size >= prefix.size && memcmp(bytes.data, prefix.data, prefix.size) == 0;
}
static inline bool are_equal(nt_bytes a, nt_bytes b) { return a.size == b.size && starts_with(a, b); }
static inline int compare(nt_bytes a, nt_bytes b) {
  return memcmp(a.data, b.data, a.size < b.size ? a.size : b.size) ?: (a.size > b.size) - (a.size < b.size);
}
/* The stored keys from start up to but excluding stop. If stop.data is NULL, the range includes the last key. */
typedef struct { nt_bytes start, stop; } Range;
static inline bool is_in_range(nt_bytes key, Range range) {
  return compare(key, range.start) >= 0 && (!range.stop.data || compare(key, range.stop) < 0);
}
/* object is a bytes object. */
static inline nt_bytes object_bytes(PyObject *object) {
  return (nt_bytes){PyBytes_AsString(object), (size_t)Py_SIZE(object)};
}

/* A key and one of its duplicates, as they are stored: see pairs.c. All zeros is an empty one. */
typedef struct {
  size_t size, key_size; /* the key's size includes its terminator */
  unsigned char *heap;   /* replaces small unless it is NULL */
  size_t capacity;       /* of heap */
  unsigned char small[64];
} Pair;

/* The state of the module. Each interpreter has its own, which is never freed. */
typedef struct {
  PyTypeObject *environment, *database, *transaction, *cursor, *iterator, *limited_iterator, *range_iterator, *view,
      *page_count, *local_store, *key_value;
} Types;

/* One result of nt_open. The environment, its write transaction, and each commit and sync hold a reference. Read
 * transactions need none, because they survive nt_close. */
typedef struct {
  nt_db *handle;
  unsigned long id; /* unique in this process and its ancestors; never 0 */
  int references;
  bool shared;
  bool has_trees; /* see names_separate_default; only the writer uses it */
  FileID file;
  uint32_t page_size;
  int64_t next_measurement; /* see environment_follow_growth */
} Attachment;

/* The part of an environment that belongs to one process. A forked child replaces all of it, because the threads that
 * held its locks and its write transaction exist only in the parent. */
typedef struct {
  unsigned long generation;
  Attachment *attachment; /* NULL until the first use in this process */
  bool opening;           /* a thread is in nt_open */
  int busy;               /* calls that open or use an attachment without the GIL */
  Link transactions;
  /* Writers queue here instead of in the library, where neither a signal nor close() could end the wait. */
  sem_t write_lock;
  unsigned long writer_thread; /* 0 without a write transaction */
  Attachment *writer_attachment;
  unsigned long unsynced_id; /* the attachment of the first commit that sync() has yet to answer for, or 0 */
  /* For shutdown.c, which runs without the GIL. */
  nt_txn *writer;              /* the write transaction, until its commit or abort starts */
  pthread_mutex_t writer_call; /* held while the write transaction is in the library without the GIL */
  atomic_int commits;          /* calls of nt_commit, which hold neither of these locks */
} ProcessState;

typedef struct {
  PyObject_HEAD
  const Types *types;
  PyObject *file; /* bytes: the absolute path; NULL before __init__ */
  bool readonly, immutable, durable, warms, closed, exceeds_memory;
  bool separates_default; /* under `run`: see names.c */
  uint64_t txn_memory; /* for nt_txn_set_memory; 0 means the default */
  bool has_opened; /* only the first open creates the file */
  const Attachment *inherited; /* an ancestor's, until this process has opened its file; never freed */
  bool inherits_transactions;  /* some were open at a fork, and work only in the ancestor's file */
  ProcessState process;
  Link page_counts; /* of ended transactions: see pages.c */
  Link link;
} Environment;

/* How a database differs from its tree. */
enum {
  DUPLICATES = 1,     /* the tree's keys are pairs: see pairs.c */
  INTEGER_KEYS = 2,   /* see integers.c */
  INTEGER_VALUES = 4, /* only with DUPLICATES */
  HIDES_NAMES = 8,    /* only alone: see names.c */
};

typedef struct {
  PyObject_HEAD
  Environment *env;
  PyObject *name;  /* bytes: the name of the tree; NULL for the main database */
  nt_tree *handle; /* valid only in transactions with the same attachment_id */
  unsigned long attachment_id;
  uint8_t flags;
  bool dupfixed;   /* has no effect */
  size_t key_size; /* with INTEGER_KEYS: that of the stored keys when they were last measured, or 0 */
} Database;

static inline bool is_plain(const Database *db) { return !db || !db->flags; }
static inline bool has_flag(const Database *db, int flag) { return db && db->flags & flag; }
static inline bool has_duplicates(const Database *db) { return has_flag(db, DUPLICATES); }

typedef enum { TRANSACTION_ENDED, TRANSACTION_ACTIVE, TRANSACTION_ENDED_BY_CLOSE } TransactionState;

typedef struct {
  PyObject_HEAD
  Environment *env;
  Database *db;   /* the default database, or NULL */
  nt_txn *handle; /* outlives the active state while views exist */
  nt_tree *existing_tree;
  nt_cursor *finder; /* NULL, or the cursor in finder_tree of finder_seek */
  nt_tree *finder_tree;
  nt_tree *sized_tree; /* NULL, or a tree whose integer keys all have key_size bytes */
  size_t key_size;
  nt_tree *known_tree; /* this and the next two cache the last result of tree_is_compressed */
  bool has_known_tree, is_known_tree_compressed;
  unsigned long generation, attachment_id;
  FileID file;       /* this and the next are for transaction_inherit */
  uint64_t snapshot;
  uint32_t page_size;
  TransactionState state;
  bool write, buffers, busy;
  bool excludes_writers; /* its attachment does, for as long as the handle exists */
  int waiters;
  Py_ssize_t views;
  Link link; /* in env->process.transactions while active; then in view.c's list while views exist */
  Link cursors;
  Link page_counts; /* see pages.c */
  PyObject *weak_references;
} Transaction;

typedef struct {
  PyObject_HEAD
  Transaction *txn;
  Database *db;      /* or NULL */
  nt_cursor *handle; /* NULL once the cursor or its transaction has ended */
  unsigned long generation;
  nt_bytes last_key;     /* the handle's key; valid while on_entry */
  PyObject *deleted_key; /* bytes or NULL; see gaps.c */
  uint8_t flags;         /* those of db */
  bool makes_views;      /* caches views_are_possible */
  bool positioned;
  bool by_put;   /* only a put has positioned the cursor */
  bool on_entry; /* the handle is on an entry, which an unpositioned cursor does not show */
  bool is_ahead; /* with deleted_key: the cursor has not shown the handle's entry yet */
  Link link;
  /* For a database with duplicates: see duplicate_moves.c. */
  nt_tree *pairs;       /* its tree; NULL in a plain database */
  bool is_key_deleted;  /* with is_ahead: no value of the key was left */
  PyObject *key_object; /* the decoded key, or NULL until it is needed */
  Pair key;             /* without a value; empty until the cursor's first search or entry */
} Cursor;

/* module.c */

/* Increases in a forked child. Objects of an earlier generation leak their handles, because a thread that no longer
 * exists may have been changing them. */
extern unsigned long process_generation;
/* All environments of the process. */
extern Link environments;
extern PyType_Spec environment_spec, database_spec, transaction_spec, cursor_spec, iterator_spec,
    limited_iterator_spec, range_iterator_spec, view_spec, page_count_spec;

/* The types of the interpreter that owns type, which is one of them or a subclass. */
const Types *types_of(PyTypeObject *type);
/* Never 0. Unlike Python's identifier, it is not reused after the thread ends. */
unsigned long thread_identity(void);
void free_object(void *object);
PyObject *return_self(PyObject *self, PyObject *unused);
/* Lets a busy thread continue. Returns false at interpreter shutdown, when that thread never will. */
bool yield_to_threads(void);

#define FASTCALL(name, function, doc) {name, (PyCFunction)(void (*)(void))function, METH_FASTCALL | METH_KEYWORDS, doc}
#define NOARGS(name, function, doc) {name, (PyCFunction)(void (*)(void))function, METH_NOARGS, doc}
#define FASTCALL_PARAMETERS PyObject *const *args, Py_ssize_t nargs, PyObject *kwnames
#define NO_PARAMETERS PyObject *Py_UNUSED(unused)

/* A HOT function inlines all that it calls, across files, except the COLD functions. */
#define HOT __attribute__((flatten))
#define COLD __attribute__((cold, noinline))
/* Keeps a function for databases with flags out of the HOT functions of plain databases. */
#define APART __attribute__((noinline))

static inline void release_object(PyObject **object) { Py_XDECREF(*object); }
/* A reference that is released at the end of its scope. */
#define OWNED __attribute__((cleanup(release_object))) PyObject *

/* Besides the library's codes: an exception is set, or a timed wait for another process has to be repeated. */
enum { RAISED = -1, WAIT_PENDING = -2 };

/* errors.c. The raise functions return NULL. */

bool import_errors(void);
COLD void *raise_error(const char *class_name, const char *format, ...);
/* For these two, errno must still be that of the library's call. */
COLD void *raise_code(int code);
void *raise_open_error(Environment *env, const Attachment *attempt, int code);
void *raise_write_excluded(Environment *env);
/* Turns the exception of environment_follow into that of a write. */
void raise_write_replaced(Environment *env);
/* For nt_on_warning. Needs no GIL: it only keeps the message for this thread's next issue_warning. */
void keep_warning(const char *message);
/* Runs Python code if there is a message. False if the program has made warnings errors. */
bool issue_warning(void);
void discard_warning(void);
/* Passes the raised exception to Environment._restate. call is what py-lmdb names in its place. */
COLD void *restate_error(Environment *env, const char *call);
/* Each defines method_restated, for a method of Transaction or Cursor. */
#define RESTATED(Type, method, call)                                                                                   \
  static PyObject *method##_restated(Type *self, FASTCALL_PARAMETERS) {                                                \
    return method(self, args, nargs, kwnames) ?: restate_error(environment_of_##Type(self), call);                     \
  }
#define RESTATED_NOARGS(Type, method, call)                                                                            \
  static PyObject *method##_restated(Type *self, NO_PARAMETERS) {                                                      \
    return method(self, NULL) ?: restate_error(environment_of_##Type(self), call);                                     \
  }
static inline Environment *environment_of_Transaction(Transaction *txn) { return txn->env; }
static inline Environment *environment_of_Cursor(Cursor *cursor) { return cursor->txn->env; }
/* Whether code is NT_OK. Raises otherwise, unless it is RAISED. */
bool succeeded(int code);
/* The same for an edit. The library's message for a read transaction would name a flag of the C API. */
bool edited(Transaction *txn, int code);

/* arguments.c. A function that returns false or NULL has raised an exception. */

enum { MAX_PARAMETERS = 6 };
typedef struct {
  const char *function;
  int required;
  const char *names[MAX_PARAMETERS + 1];
} Signature;

/* Sets out[i] to a borrowed reference, or to NULL if an optional argument is absent or None. */
bool parse_any_arguments(const Signature *signature, FASTCALL_PARAMETERS, PyObject **out);
/* The same. Most calls pass just the required arguments, by position. */
static inline bool parse_arguments(const Signature *signature, FASTCALL_PARAMETERS, PyObject **out) {
  memset(out, 0, MAX_PARAMETERS * sizeof *out);
  if (kwnames || nargs != signature->required) return parse_any_arguments(signature, args, nargs, kwnames, out);
  for (int at = 0; at < signature->required; at++) out[at] = args[at];
  return true;
}
#define PARSE(out, ...)                                                                                                \
  static const Signature signature = {__VA_ARGS__};                                                                    \
  PyObject *out[MAX_PARAMETERS];                                                                                       \
  if (!parse_arguments(&signature, args, nargs, kwnames, out)) return NULL

/* Leaves *flag unchanged if object is NULL. */
bool parse_flag(PyObject *object, bool *flag);
enum { NO_LIMIT = -1 };
/* Leaves *limit unchanged if object is NULL. */
bool parse_limit(PyObject *object, Py_ssize_t *limit);
/* Converts dupdata, overwrite and append to the flags of nt_put and NO_DUPDATA. */
enum { NO_DUPDATA = 1 << 30 };
bool parse_put_flags(PyObject *const arguments[3], uint32_t *flags);
/* Returns the immutable object that owns *key. A search key may be empty. */
PyObject *parse_search_key(PyObject *object, nt_bytes *key);
PyObject *parse_key(PyObject *object, nt_bytes *key);
/* None is the empty value, as in py-lmdb. */
bool parse_value(PyObject *object, Py_buffer *value);
#define VALUE_BUFFER __attribute__((cleanup(PyBuffer_Release))) Py_buffer
static inline nt_bytes buffer_bytes(const Py_buffer *buffer) { return (nt_bytes){buffer->buf, (size_t)buffer->len}; }

/* attachment.c */

Attachment *attachment_retain(Attachment *attachment);
/* Closes the handle with the last reference. attachment may be NULL. */
void attachment_release(Attachment *attachment);
void process_state_init(ProcessState *state);
/* Forgets the parent's state in a forked child. */
void environment_adopt(Environment *env);
bool environment_is_attached(const Environment *env);
/* Pauses after NT_BUSY. False with LockError when *deadline has passed, which is 0 before the first call. */
bool environment_await_writing(Environment *env, int64_t *deadline);
/* Opens the file unless env is attached. Python code may run meanwhile. */
bool environment_enter(Environment *env);
/* The same, and makes env the writer. Waits a short time for another writer to close. */
bool environment_enter_writer(Environment *env);
/* After NT_REPLACED from the attachment with this id. Opens the path, and only then gives up that attachment. Returns
 * NT_OK, RAISED, or NT_REPLACED with the exception of the open. Python code may run meanwhile. */
COLD int environment_follow(Environment *env, unsigned long replaced);
/* The next use opens the file again. */
void environment_detach(Environment *env);
/* Updates exceeds_memory and the page size. */
void environment_measure(Environment *env);
/* Measures a file that another writer can grow, but only now and then: nt_info costs more than a transaction. */
void environment_follow_growth(Environment *env);

/* shutdown.c */

bool shutdown_install(void);
/* Raises if the interpreter is shutting down and a write transaction is open, because a wait for it would never end. */
bool shutdown_allows_wait(Environment *env);

/* database.c */

/* Leaves *db unchanged if object is NULL. */
bool parse_database(PyObject *object, Environment *env, Database **db);
/* Enters txn and finds the tree of db, which may be NULL. */
bool database_enter(Database *db, Transaction *txn, nt_tree **tree);

/* transaction.c */

PyObject *transaction_begin(Environment *env, PyObject *db, PyObject *parent, PyObject *write, PyObject *buffers);
/* Waits until txn is not busy. Returns false, without an exception, if txn is inherited or stays busy for ever. */
bool transaction_wait(Transaction *txn);
/* Waits, and raises unless txn is active. */
bool transaction_enter(Transaction *txn);
/* txn must be active and not busy. */
void transaction_abort(Transaction *txn, TransactionState state);
/* Whether the next read is likely to wait for the disk, so that other threads should run meanwhile. */
static inline bool transaction_may_wait(const Transaction *txn) {
  return txn->env->exceeds_memory || nt_txn_is_cold(txn->handle);
}
/* Releases the GIL if that is wanted and possible. transaction_resume accepts either result. */
PyThreadState *transaction_suspend(Transaction *txn, bool wanted);
void transaction_resume(Transaction *txn, PyThreadState *thread);

/* inheritance.c */

FileID file_id(const char *file);
bool file_id_matches(FileID a, FileID b);
/* Each gives an active object of an earlier generation a handle of this process, or raises. */
bool transaction_inherit(Transaction *txn);
COLD bool cursor_inherit(Cursor *cursor);

/* records.c: operations on single keys. Keys and values are as the program sees them. */

PyObject *record_get(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *record_contains(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *record_put(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *record_delete(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *record_replace(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *record_pop(Transaction *txn, FASTCALL_PARAMETERS);
/* Returns the raw value, which is the first one with duplicates, or None. */
APART PyObject *record_find(Transaction *txn, Database *db, nt_tree *tree, nt_bytes key);
/* Returns NT_OK, NT_EXISTS or RAISED. *key becomes the stored key, where a cursor goes, and may point into *pair. */
int record_store(Transaction *txn, Database *db, nt_tree *tree, nt_bytes *key, const Py_buffer *value, uint32_t flags,
                 Pair *pair);
/* Takes a stored key of a database without duplicates. Returns NT_OK, NT_NOT_FOUND or RAISED. */
int record_remove(Transaction *txn, const Database *db, nt_tree *tree, nt_bytes key);
/* Returns the previous raw value or None. A NULL value deletes the key, or its first duplicate. */
PyObject *record_exchange(Transaction *txn, Database *db, nt_tree *tree, nt_bytes key, const Py_buffer *value);

/* ranges.c */

PyObject *range_items(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *range_count(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *range_delete(Transaction *txn, FASTCALL_PARAMETERS);

/* pairs.c */

void pair_free(Pair *pair);
#define PAIR __attribute__((cleanup(pair_free))) Pair
static inline nt_bytes pair_bytes(const Pair *pair) { return (nt_bytes){pair->heap ? pair->heap : pair->small, pair->size}; }
/* The entries of a key are those that start with these bytes. */
static inline nt_bytes pair_key(const Pair *pair) { return (nt_bytes){pair_bytes(pair).data, pair->key_size}; }
bool pair_join(Pair *pair, nt_bytes key, nt_bytes value);
/* Sets pair to the key of an entry, without a value. */
bool pair_take_key(Pair *pair, nt_bytes stored);
/* Sets pair to bytes that sort after all values of an entry's key, and before the next key. */
bool pair_pass_key(Pair *pair, nt_bytes stored);
PyObject *pair_decode_key(const Pair *pair);
/* The size of an entry's key without its encoding. 0 if the entry is invalid. */
size_t pair_decoded_key_size(nt_bytes stored);

/* integers.c. An encoder does nothing unless db has its flag. Otherwise it points the bytes to their stored form in
 * storage, which has room for INTEGER_MAX bytes, or it raises. A put must have entered db. */

enum { INTEGER_MAX = 8 };
bool integers_encode_key(Transaction *txn, Database *db, nt_bytes *key, unsigned char *storage, bool is_put);
/* key is in its stored form. */
bool integers_encode_value(Transaction *txn, Database *db, nt_bytes key, nt_bytes *value, unsigned char *storage);
/* For a value that replaces all others of its key, and so may have another size. */
bool integers_encode_only_value(const Database *db, nt_bytes *value, unsigned char *storage);
/* Consumes a stored integer, which is bytes, None or NULL, and returns the native one. */
PyObject *integers_decode(PyObject *raw);

/* duplicates.c. Here and in duplicate_moves.c, integers are in their stored form. */

/* Moves txn->finder to the first entry from *key on, and sets *key. Returns the library's code. */
int finder_seek(Transaction *txn, nt_tree *tree, nt_bytes *key);
/* Returns the first raw value or None. */
APART PyObject *duplicates_get(Transaction *txn, nt_tree *tree, nt_bytes key);
/* Returns the library's code or RAISED. *pair is the entry, or only its key if NT_NO_OVERWRITE has rejected it. */
APART int duplicates_put(Transaction *txn, nt_tree *tree, nt_bytes key, nt_bytes value, uint32_t flags, Pair *pair);
/* Returns NT_OK, NT_NOT_FOUND or RAISED. */
int duplicates_delete(Transaction *txn, nt_tree *tree, nt_bytes key, nt_bytes value, bool all_values);
PyObject *duplicates_exchange(Transaction *txn, nt_tree *tree, nt_bytes key, const nt_bytes *value);

/* trees.c: operations on whole databases. */

/* Lists the marks of the trees that store a database of this name. A valid file has at most one. */
PyObject *tree_marks(Transaction *txn, PyObject *name);
/* Sets a bit for each of those marks. Returns the library's code, and needs no GIL. */
int tree_find_marks(nt_txn *txn, nt_bytes name, unsigned *found);
PyObject *tree_create(Transaction *txn, FASTCALL_PARAMETERS);
/* Never raises. A failure gives true, because the precautions for a compressed tree suit every tree. */
bool tree_is_compressed(Transaction *txn, nt_tree *tree);
PyObject *tree_report_compression(Transaction *txn, PyObject *db);
PyObject *tree_train(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *tree_names(Transaction *txn, NO_PARAMETERS);
PyObject *tree_drop(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *tree_rename(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *tree_rename_stored(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *tree_stat(Transaction *txn, FASTCALL_PARAMETERS);
bool tree_count(Transaction *txn, const Database *db, nt_tree *tree, uint64_t *count);

/* names.c. The functions that return int return the library's code, and need no GIL. */

/* Whether db is the main database under the name `default`. */
bool names_is_alias(const Database *db);
/* Returns NT_NOT_FOUND if the file gives that name to a database of its own. */
int names_check_alias(nt_txn *txn);
/* Makes the file do so if it has no trees yet. txn is a write transaction that has just begun. */
int names_separate_default(nt_txn *txn, Attachment *attachment);

/* The other functions that return int are for a database with HIDES_NAMES. */

/* Returns NT_NOT_FOUND for an entry that lists a database. */
int names_filter(Transaction *txn, nt_bytes key, nt_bytes value);
/* As nt_cursor_get, nt_put, nt_delete and nt_delete_range. */
int names_skip(Transaction *txn, nt_cursor *handle, int operation, nt_bytes *key, nt_bytes *value);
int names_put(Transaction *txn, nt_bytes key, nt_bytes value, uint32_t flags);
int names_delete(Transaction *txn, nt_bytes key);
int names_delete_range(Transaction *txn, Range range, uint64_t *count);
/* Subtracts the records from the number of the main tree's entries in range. */
int names_discount(Transaction *txn, Range range, uint64_t *entries);
/* Deletes the record of a dropped database, unless the program has put a value of its own in that place. */
bool names_unlist(Transaction *txn, const Database *db);

/* pages.c. These functions run no Python code, and keep the GIL. */

/* db may be NULL. */
PyObject *page_count_new(Transaction *txn, const Database *db, uint64_t entries);
/* Empties the list. Counts in handle what is cheap enough, unless that is NULL. */
COLD void pages_settle(Link *list, nt_txn *handle);
static inline void pages_before_edit(Transaction *txn) {
  if (!link_is_empty(&txn->page_counts) && txn->write) pages_settle(&txn->page_counts, txn->handle);
  if (!link_is_empty(&txn->env->page_counts) && txn->write) pages_settle(&txn->env->page_counts, txn->handle);
}
/* txn must have page counts. */
COLD void pages_before_abort(Transaction *txn);
/* Passes the page counts of txn to its environment. */
void pages_hand_over(Transaction *txn);
void pages_before_close(Environment *env);

/* maintenance.c */

PyObject *maintenance_shrink(Environment *env, PyObject *flag);
PyObject *maintenance_backup(Transaction *txn, FASTCALL_PARAMETERS);

/* readers.c */

PyObject *readers_list(Environment *env, NO_PARAMETERS);

/* batch.c */

PyObject *batch_get_many(Transaction *txn, FASTCALL_PARAMETERS);
PyObject *batch_getmulti(Cursor *cursor, FASTCALL_PARAMETERS);
PyObject *batch_putmulti(Cursor *cursor, FASTCALL_PARAMETERS);

/* cursor.c */

typedef enum { PART_KEY = 1, PART_VALUE = 2, PART_ITEM = PART_KEY | PART_VALUE } Part;
typedef struct {
  nt_bytes key, value;
} Entry;
/* The operations that only a database with duplicates has, after those of nt_cursor_get. */
enum { NEXT_DUP = NT_CURRENT + 1, PREV_DUP, NEXT_NODUP, PREV_NODUP, FIRST_DUP, LAST_DUP };

/* nt_cursor_get for the entries that the cursor's database shows. */
static inline int cursor_fetch(Cursor *cursor, int operation, nt_bytes *key, nt_bytes *value) {
  if (__builtin_expect(cursor->flags & HIDES_NAMES, 0)) return names_skip(cursor->txn, cursor->handle, operation, key, value);
  return nt_cursor_get(cursor->handle, operation, key, value);
}

PyObject *cursor_open(Transaction *txn, PyObject *db);
bool cursor_enter(Cursor *cursor);
bool cursor_enter_tree(Cursor *cursor, nt_tree **tree);
/* Sets cursor->positioned, and what cursor_result needs of *entry. For NT_SEEK, entry->key is the stored key to seek. */
bool cursor_move(Cursor *cursor, int operation, Part parts, Entry *entry);
/* The same for an operation of nt_cursor_get, as if the database were plain. */
bool cursor_move_handle(Cursor *cursor, int operation, Part parts, Entry *entry);
/* key is as the program sees it. */
bool cursor_seek(Cursor *cursor, nt_bytes key, bool exact);
/* Moves to where record_store leaves the cursor. key is as that has set it. */
bool cursor_follow_put(Cursor *cursor, nt_bytes key, uint32_t flags, bool was_written);
PyObject *cursor_result(Cursor *cursor, Part parts, const Entry *entry);
void cursor_free_handle(Cursor *cursor);

/* duplicate_moves.c */

/* What an entry must share with the target of a search. */
typedef enum { MATCH_NOTHING, MATCH_KEY, MATCH_PAIR } Match;

/* As cursor_move. Sets only entry->value. */
bool duplicates_move(Cursor *cursor, int operation, Entry *entry);
bool duplicates_seek(Cursor *cursor, nt_bytes key, nt_bytes value, Match match);
/* The raw key of a positioned cursor. */
PyObject *duplicates_key(Cursor *cursor);
PyObject *duplicates_count(Cursor *cursor);
/* The cursor must be on an entry. */
bool duplicates_delete_current(Cursor *cursor, nt_tree *tree, bool all_values);

/* gaps.c */

/* To be called after entries that start with key were deleted from tree. except may be NULL. */
bool gaps_open(Transaction *txn, nt_tree *tree, nt_bytes key, const Cursor *except);
bool gaps_open_range(Transaction *txn, nt_tree *tree, Range range);
/* Prepares a cursor with a deleted_key for *operation, which it may replace. */
COLD bool gap_leave(Cursor *cursor, int *operation);

/* iterator.c */

/* Starts at an end if the cursor is unpositioned. */
PyObject *iterator_new(Cursor *cursor, int step, Part parts, Py_ssize_t limit);
/* Is empty if the cursor is unpositioned. */
PyObject *iterator_from_position(Cursor *cursor, int step, Part parts, Py_ssize_t limit);

/* local.c */

extern PyType_Spec local_store_spec;
extern PyStructSequence_Desc key_value_description;

/* view.c */

PyObject *raw_copy(nt_bytes bytes);
/* Whether the program wants views, and the values of tree last as long as the snapshot. */
bool views_are_possible(Transaction *txn, nt_tree *tree);
PyObject *raw_value(Transaction *txn, nt_bytes value, bool as_view);
/* Consumes a raw result, which may be None or NULL, and returns what the user receives. */
PyObject *present(Transaction *txn, PyObject *raw);
/* Keeps the handle of an ended transaction until its last view is released. */
void views_keep(Transaction *txn);
/* Whether a view from a closed environment of this process keeps file locked. */
bool views_lock_file(const char *file);
/* Reads a value from the disk now, so that copying it later does not block while holding the GIL. */
void fault_in(nt_bytes value);

#endif
