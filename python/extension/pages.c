/* Counts the pages for a result of stat() in advance, if the program still has it when its state is about to be lost.
 *
 * A result pins no snapshot, because programs keep it for as long as they like. It waits in its transaction's list, and
 * then in its environment's, until an edit, an abort or close() would make a later count differ. Most programs never
 * read the count, so all unread ones together have a budget. _statistics.py counts the others on demand. */
#include "engine.h"

enum { SMALL_ENTRIES = 1000, BUDGET_ENTRIES = 250000 };

typedef struct {
  PyObject_HEAD
  PyObject *tree; /* bytes; NULL for the main database */
  uint64_t cost;  /* in entries */
  bool is_counted;
  nt_tree_stats stats;
  Link link;
} PageCount;

static uint64_t budget = BUDGET_ENTRIES;

PyObject *page_count_new(Transaction *txn, const Database *db, uint64_t entries) {
  PageCount *count = (PageCount *)PyType_GenericAlloc(txn->env->types->page_count, 0);
  if (!count) return NULL;
  count->tree = db ? Py_XNewRef(db->name) : NULL;
  count->cost = entries > SMALL_ENTRIES ? entries : 0;
  count->stats.size = sizeof count->stats;
  link_insert(&txn->page_counts, &count->link);
  return (PyObject *)count;
}

static void stop_waiting(PageCount *count) {
  link_remove(&count->link);
  link_init(&count->link);
}

/* An error is left to the count on demand, which can raise it. */
void pages_settle(Link *list, nt_txn *handle) {
  while (!link_is_empty(list)) {
    PageCount *count = LINK_OWNER(PageCount, list->next);
    nt_tree *tree = NULL;
    stop_waiting(count);
    if (!handle || count->cost > budget) continue;
    if (count->tree && nt_tree_open_bytes(handle, object_bytes(count->tree), 0, &tree) != NT_OK) continue;
    budget -= count->cost;
    count->is_counted = nt_tree_stat(handle, tree, &count->stats) == NT_OK;
  }
}

void pages_hand_over(Transaction *txn) {
  while (!link_is_empty(&txn->page_counts)) {
    Link *link = txn->page_counts.next;
    link_remove(link);
    link_insert(&txn->env->page_counts, link);
  }
}

/* Whether a new transaction would see the same. */
static bool is_latest(const Transaction *txn) {
  const Attachment *attachment = txn->env->process.attachment;
  nt_db_info info = {.size = sizeof info};
  return !txn->write && !txn->env->process.writer_thread && attachment && attachment->id == txn->attachment_id &&
         nt_info(attachment->handle, &info) == NT_OK && info.last_txn_id == txn->snapshot;
}

void pages_before_abort(Transaction *txn) {
  if (is_latest(txn)) pages_hand_over(txn);
  else pages_settle(&txn->page_counts, txn->handle);
}

void pages_before_close(Environment *env) {
  nt_txn *handle = NULL;
  if (link_is_empty(&env->page_counts) || !env->process.attachment) return;
  nt_begin(env->process.attachment->handle, 0, &handle);
  pages_settle(&env->page_counts, handle);
  nt_abort(handle);
  discard_warning();
}

static PyObject *take(PageCount *count, NO_PARAMETERS) {
  stop_waiting(count);
  if (!count->is_counted) Py_RETURN_NONE;
  budget += count->cost;
  count->cost = 0;
  typedef unsigned long long Count;
  return Py_BuildValue("{sIsKsKsK}", "depth", count->stats.depth, "branch_pages", (Count)count->stats.branch_pages,
                       "leaf_pages", (Count)count->stats.leaf_pages, "overflow_pages", (Count)count->stats.overflow_pages);
}

static void page_count_dealloc(PageCount *count) {
  link_remove(&count->link);
  Py_XDECREF(count->tree);
  free_object(count);
}

static PyMethodDef methods[] = {
    NOARGS("take", take, "take($self, /)\n--\n\nReturn the fields that were counted in advance, or None."),
    {0},
};

static PyType_Slot slots[] = {
    {Py_tp_dealloc, page_count_dealloc},
    {Py_tp_methods, methods},
    {0},
};

PyType_Spec page_count_spec = {"needletail._engine._PageCount", sizeof(PageCount), 0,
                               Py_TPFLAGS_DEFAULT | Py_TPFLAGS_IMMUTABLETYPE | Py_TPFLAGS_DISALLOW_INSTANTIATION, slots};
