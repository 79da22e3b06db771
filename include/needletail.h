/* Needletail's storage engine: an ordered, transactional key-value store in one file. C99 and C++.
 *
 * Build with: cc program.c $(pkg-config --cflags --libs needletail)
 *
 * Errors. A function that returns int returns NT_OK or an error code. After an error, a handle that the function would
 * have returned is NULL. A NULL argument gives NT_INVALID unless the function allows it.
 *
 * Handles.
 *   nt_db      is freed by nt_close, unless that returns NT_BUSY.
 *   nt_txn     is freed by nt_commit or nt_abort, whatever the result.
 *   nt_cursor  is freed by nt_cursor_close only, before or after its transaction ends.
 *   nt_tree    belongs to its database. It is freed once the database is closed and its last transaction has ended.
 * Using a freed handle is undefined behaviour.
 *
 * Keys and values. Keys have 1 to NT_KEY_MAX bytes and sort as by memcmp. Values have 0 to NT_VALUE_MAX bytes. Other
 * sizes give NT_INVALID. Returned bytes are read-only and are NOT ALIGNED: copy numbers and structures out with memcpy.
 * A returned value is valid until its transaction ends or makes its next edit, in any tree. It may be an argument of
 * that edit. A key from a cursor is valid until the cursor moves or closes, or the transaction ends.
 *
 * Threads. Any number of threads may use a database and its trees at once, but not during or after nt_close. A
 * transaction and its cursors may move between threads; only one thread may use them at a time.
 *
 * Processes. One process may open a file for writing, or any number may open it read-only. In a forked child, inherited
 * handles return NT_FORKED, and inherited values must not be read. The child may free the handles, which does not
 * affect the parent, and may open the file again.
 */
#ifndef NEEDLETAIL_H
#define NEEDLETAIL_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The version of this header, as nt_abi_version returns it. A minor version only adds functions, constants and
 * trailing structure fields. */
#define NT_ABI_VERSION 1 /* major 0, minor 1 */

#define NT_KEY_MAX 16777216
#define NT_VALUE_MAX 2147483647

typedef struct nt_db nt_db;
typedef struct nt_txn nt_txn;
typedef struct nt_tree nt_tree;
typedef struct nt_cursor nt_cursor;

/* data may be NULL if size is 0. */
typedef struct {
  const void *data;
  size_t size;
} nt_bytes;

typedef struct {
  uint32_t size;      /* sizeof(nt_options) */
  uint32_t flags;     /* NT_CREATE, NT_READ_ONLY, NT_IMMUTABLE */
  uint64_t max_bytes; /* the maximum file size; 0 means 1 TiB; raised to 2 MiB and to twice the size at nt_open */
} nt_options;

typedef struct {
  uint32_t size; /* set this to sizeof(nt_tree_stats) before the call */
  uint32_t depth;
  uint64_t entries;
  uint64_t branch_pages;
  uint64_t leaf_pages;
  uint64_t overflow_pages;
} nt_tree_stats;

typedef struct {
  uint32_t size; /* set this to sizeof(nt_db_info) before the call */
  uint32_t page_size;
  uint32_t max_key_size;
  uint32_t exceeds_memory; /* 1 if the file is too large for memory, so that a get may wait for the disk */
  uint64_t file_bytes;
  uint64_t live_bytes; /* in pages that hold live data */
  uint64_t max_bytes;
  uint64_t last_txn_id;
  uint64_t readers; /* open read transactions of this nt_db */
  uint64_t max_readers;
} nt_db_info;

/* Error codes. */
enum {
  NT_OK = 0,
  NT_NOT_FOUND = 1,     /* no such key, tree or file */
  NT_EXISTS = 2,        /* see NT_NO_OVERWRITE and NT_APPEND */
  NT_INVALID = 3,       /* a bad argument */
  NT_BUSY = 4,          /* the file is in use, or the call would wait for a write transaction of its own thread */
  NT_NO_SPACE = 5,      /* the disk is full, or the file has reached max_bytes */
  NT_CORRUPT = 6,       /* the file is corrupt, or is not a Needletail database */
  NT_IO = 7,            /* a system call failed; errno holds the cause */
  NT_VERSION = 8,       /* the file or the option needs a later release */
  NT_NOT_WRITABLE = 9,  /* the transaction or database is read-only, or an earlier write to the file failed */
  NT_READERS_FULL = 10, /* too many read transactions are open */
  NT_CLOSED = 11,       /* the cursor's transaction has ended */
  NT_FORKED = 12,       /* the handle was inherited through fork */
  NT_REPLACED = 13      /* reserved for NT_SHARED */
};

/* Flags. Each function rejects the flags of the others. */
enum {
  NT_CREATE = 0x1,           /* nt_open, nt_tree_open: create the file or tree if it is missing */
  NT_READ_ONLY = 0x2,        /* nt_open: never write to the file; NT_BUSY while it is open for writing */
  NT_SHARED = 0x4,           /* nt_open: reserved for readers beside a writer; gives NT_VERSION in this release */
  NT_IMMUTABLE = 0x8,        /* nt_open: as NT_READ_ONLY, and will exclude writers in later releases too */
  NT_WRITE = 0x100,          /* nt_begin: a write transaction */
  NT_NO_SYNC = 0x200,        /* nt_begin: the commit does not wait for the disk; a crash may undo it, as a whole */
  NT_NO_OVERWRITE = 0x10000, /* nt_put: NT_EXISTS if the key exists */
  NT_APPEND = 0x20000        /* nt_put: for sorted input; NT_EXISTS unless the key is greater than the last key */
};

/* Operations of nt_cursor_get. */
enum {
  NT_FIRST = 0,
  NT_LAST = 1,
  NT_NEXT = 2,   /* as NT_FIRST on a new cursor */
  NT_PREV = 3,   /* as NT_LAST on a new cursor */
  NT_SEEK = 4,   /* the first entry whose key is not less than *key, which may be empty */
  NT_CURRENT = 5 /* does not move */
};

/* The version of the library: major << 16 | minor. */
uint32_t nt_abi_version(void);

/* A static description of an error code. Never NULL. */
const char *nt_strerror(int code);

/* The message of this thread's last error, valid until its next error. Never NULL. A missing or existing key is a
 * normal result, which may leave the message unchanged. */
const char *nt_last_error(void);

/* Opens a database file, whose path must be UTF-8. NULL options mean NT_CREATE. A read-only open never creates a file. */
int nt_open(const char *path, const nt_options *options, nt_db **db);

/* Makes all commits durable. Waits for an open write transaction of another thread. */
int nt_sync(nt_db *db);

/* Makes all commits durable and frees db, also if it returns an error. The exception is NT_BUSY: a write transaction
 * is open, and nothing was done. Read transactions stay valid, and keep the file locked until they end. db may be
 * NULL. */
int nt_close(nt_db *db);

/* Describes the database as of the last commit. Does not wait for a write transaction. */
int nt_info(nt_db *db, nt_db_info *info);

/* Begins a transaction. A read transaction sees a snapshot and never waits; a thread may have several. Pages that it
 * sees are not reused until it ends. A write transaction waits for the previous one and its sync, or returns NT_BUSY
 * if the calling thread was the last to use that one. */
int nt_begin(nt_db *db, uint32_t flags, nt_txn **txn);

/* Commits and frees txn. The commit is durable unless txn began with NT_NO_SYNC. After an error in the final sync the
 * commit is visible but may not be durable; after any other error it is rolled back. */
int nt_commit(nt_txn *txn);

/* Rolls back and frees txn, which may be NULL. */
void nt_abort(nt_txn *txn);

/* The number of the commit that a read transaction sees, or that a write transaction will have. Numbers increase, but
 * not always by 1. Returns 0 if txn is NULL or inherited. */
uint64_t nt_txn_id(nt_txn *txn);

/* Returns the handle of a tree. The name has 1 to 32,768 bytes of UTF-8; NULL means "default". Creating a tree needs a
 * write transaction, and counts as an edit. A name always has the same handle, which works in every transaction of the
 * database. Calls with it return NT_NOT_FOUND in a transaction that has no tree of that name.
 *
 * Wherever a function takes a tree, NULL means the tree "default". That tree is empty until it is written. */
int nt_tree_open(nt_txn *txn, const char *name, uint32_t flags, nt_tree **tree);

/* Deletes all entries of a tree. */
int nt_tree_clear(nt_txn *txn, nt_tree *tree);

/* Deletes a tree and its entries. The handle stays allocated. */
int nt_tree_drop(nt_txn *txn, nt_tree *tree);

/* Lists the names of all trees in ascending order. The array and its strings are valid until txn ends or lists the
 * names again. */
int nt_tree_names(nt_txn *txn, const char *const **names, size_t *count);

/* Measures a tree by reading all of its pages. Trees after the first 48, and trees with names of more than 31 bytes,
 * share their pages; for them only entries is specific to the tree. */
int nt_tree_stat(nt_txn *txn, nt_tree *tree, nt_tree_stats *stats);

/* Returns the number of entries without reading them. */
int nt_count(nt_txn *txn, nt_tree *tree, uint64_t *count);

/* Looks up a key. On success value->data is not NULL, even if the value is empty. */
int nt_get(nt_txn *txn, nt_tree *tree, nt_bytes key, nt_bytes *value);

/* Looks up count keys, faster than separate gets. A missing key is not an error: its value has NULL data. */
int nt_get_many(nt_txn *txn, nt_tree *tree, size_t count, const nt_bytes *keys, nt_bytes *values);

/* Sets key to value, copying both. After NT_EXISTS or NT_INVALID the transaction is unchanged and can continue. */
int nt_put(nt_txn *txn, nt_tree *tree, nt_bytes key, nt_bytes value, uint32_t flags);

/* Deletes a key, or returns NT_NOT_FOUND. */
int nt_delete(nt_txn *txn, nt_tree *tree, nt_bytes key);

/* Opens a cursor. It keeps its position across edits. If its entry is deleted, NT_CURRENT returns NT_NOT_FOUND, and
 * NT_NEXT and NT_PREV move to the neighbours. */
int nt_cursor_open(nt_txn *txn, nt_tree *tree, nt_cursor **cursor);

/* Moves the cursor and returns its entry, or NT_NOT_FOUND. key and value may be NULL, except key for NT_SEEK. A cursor
 * that has passed one end stays there; a step in the other direction returns the entry at that end. */
int nt_cursor_get(nt_cursor *cursor, int op, nt_bytes *key, nt_bytes *value);

/* Deletes the cursor's entry, or returns NT_NOT_FOUND. */
int nt_cursor_delete(nt_cursor *cursor);

/* Frees cursor, which may be NULL. */
void nt_cursor_close(nt_cursor *cursor);

#ifdef __cplusplus
}
#endif

#endif
