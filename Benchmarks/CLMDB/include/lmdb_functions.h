// The LMDB functions that the benchmarks call, as F(result, name, parameters, arguments).
// Tests/EndToEnd/bench/test_bench_engines.py compares them with the library's header.
#pragma once

#define NT_LMDB_FUNCTIONS(F) \
  F(void, mdb_cursor_close, (MDB_cursor *a), (a)) \
  F(int, mdb_cursor_get, (MDB_cursor *a, MDB_val *b, MDB_val *c, MDB_cursor_op d), (a, b, c, d)) \
  F(int, mdb_cursor_open, (MDB_txn *a, MDB_dbi b, MDB_cursor **c), (a, b, c)) \
  F(int, mdb_cursor_renew, (MDB_txn *a, MDB_cursor *b), (a, b)) \
  F(int, mdb_dbi_open, (MDB_txn *a, const char *b, unsigned int c, MDB_dbi *d), (a, b, c, d)) \
  F(int, mdb_del, (MDB_txn *a, MDB_dbi b, MDB_val *c, MDB_val *d), (a, b, c, d)) \
  F(void, mdb_env_close, (MDB_env *a), (a)) \
  F(int, mdb_env_create, (MDB_env **a), (a)) \
  F(int, mdb_env_open, (MDB_env *a, const char *b, unsigned int c, mdb_mode_t d), (a, b, c, d)) \
  F(int, mdb_env_set_flags, (MDB_env *a, unsigned int b, int c), (a, b, c)) \
  F(int, mdb_env_set_mapsize, (MDB_env *a, size_t b), (a, b)) \
  F(int, mdb_env_stat, (MDB_env *a, MDB_stat *b), (a, b)) \
  F(int, mdb_env_sync, (MDB_env *a, int b), (a, b)) \
  F(int, mdb_get, (MDB_txn *a, MDB_dbi b, MDB_val *c, MDB_val *d), (a, b, c, d)) \
  F(int, mdb_put, (MDB_txn *a, MDB_dbi b, MDB_val *c, MDB_val *d, unsigned int e), (a, b, c, d, e)) \
  F(char *, mdb_strerror, (int a), (a)) \
  F(void, mdb_txn_abort, (MDB_txn *a), (a)) \
  F(int, mdb_txn_begin, (MDB_env *a, MDB_txn *b, unsigned int c, MDB_txn **d), (a, b, c, d)) \
  F(int, mdb_txn_commit, (MDB_txn *a), (a)) \
  F(int, mdb_txn_renew, (MDB_txn *a), (a)) \
  F(void, mdb_txn_reset, (MDB_txn *a), (a))
