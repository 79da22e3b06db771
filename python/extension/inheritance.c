/* Read transactions and cursors in a forked child.
 *
 * The parent's pin does not protect the child. So the child begins a transaction of its own, which takes the place of
 * the inherited one only if it has the same snapshot of the same file. */
#include "engine.h"

#include <sys/stat.h>

FileID file_id(const char *file) {
  struct stat status;
  return stat(file, &status) == 0 ? (FileID){status.st_dev, status.st_ino} : (FileID){0};
}

bool file_id_matches(FileID a, FileID b) { return a.inode != 0 && a.inode == b.inode && a.device == b.device; }

static bool reject(const char *reason) {
  return raise_error("Error", "the transaction was inherited through fork, and %s; begin a new one in this process",
                     reason);
}

bool transaction_inherit(Transaction *txn) {
  Environment *env = txn->env;
  if (txn->write) return reject("only its parent can write through it");
  if (txn->busy || txn->waiters) return reject("another thread was using it");
  if (!environment_enter(env)) return false;
  /* Another thread may have run meanwhile. */
  if (txn->generation == process_generation || txn->state != TRANSACTION_ACTIVE) return true;
  if (!file_id_matches(txn->file, env->process.attachment->file)) return reject("its file has been replaced");
  nt_txn *handle;
  int code = nt_begin(env->process.attachment->handle, 0, &handle);
  if (code == NT_REPLACED) return reject("its file has been replaced");
  if (!succeeded(code)) return false;
  if (nt_txn_id(handle) != txn->snapshot) {
    nt_abort(handle);
    return reject("the database has changed since");
  }
  txn->handle = handle;
  txn->existing_tree = txn->finder_tree = NULL;
  txn->finder = NULL;
  txn->attachment_id = env->process.attachment->id;
  txn->generation = process_generation;
  link_init(&txn->cursors);
  link_insert(&env->process.transactions, &txn->link);
  return true;
}

/* The inherited key may point into the parent's mapping, whose pages the child's transaction now pins. */
bool cursor_inherit(Cursor *cursor) {
  nt_tree *tree;
  nt_cursor *handle;
  if (!database_enter(cursor->db, cursor->txn, &tree) || !succeeded(nt_cursor_open(cursor->txn->handle, tree, &handle)))
    return false;
  if (cursor->on_entry && !succeeded(nt_cursor_get(handle, NT_SEEK, &cursor->last_key, NULL))) {
    nt_cursor_close(handle);
    return false;
  }
  cursor->handle = handle;
  cursor->generation = process_generation;
  link_insert(&cursor->txn->cursors, &cursor->link);
  return true;
}
