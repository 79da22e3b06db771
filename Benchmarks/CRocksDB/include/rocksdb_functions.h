// The RocksDB functions that the benchmarks call, as F(result, name, parameters, arguments).
// Tests/EndToEnd/bench/test_bench_engines.py compares them with the library's header.
#pragma once

#define NT_ROCKSDB_FUNCTIONS(F) \
  F(void, rocksdb_batched_multi_get_cf, \
    (rocksdb_t *a, const rocksdb_readoptions_t *b, rocksdb_column_family_handle_t *c, size_t d, const char *const \
     *e, const size_t *f, rocksdb_pinnableslice_t **g, char **h, const bool i), (a, b, c, d, e, f, g, h, i)) \
  F(rocksdb_block_based_table_options_t *, rocksdb_block_based_options_create, (void), ()) \
  F(void, rocksdb_block_based_options_destroy, (rocksdb_block_based_table_options_t *a), (a)) \
  F(void, rocksdb_block_based_options_set_block_cache, \
    (rocksdb_block_based_table_options_t *a, rocksdb_cache_t *b), (a, b)) \
  F(void, rocksdb_block_based_options_set_filter_policy, \
    (rocksdb_block_based_table_options_t *a, rocksdb_filterpolicy_t *b), (a, b)) \
  F(rocksdb_cache_t *, rocksdb_cache_create_lru, (size_t a), (a)) \
  F(void, rocksdb_cache_destroy, (rocksdb_cache_t *a), (a)) \
  F(void, rocksdb_close, (rocksdb_t *a), (a)) \
  F(void, rocksdb_column_family_handle_destroy, (rocksdb_column_family_handle_t *a), (a)) \
  F(void, rocksdb_compact_range, (rocksdb_t *a, const char *b, size_t c, const char *d, size_t e), (a, b, c, d, e)) \
  F(rocksdb_iterator_t *, rocksdb_create_iterator, (rocksdb_t *a, const rocksdb_readoptions_t *b), (a, b)) \
  F(const rocksdb_snapshot_t *, rocksdb_create_snapshot, (rocksdb_t *a), (a)) \
  F(rocksdb_envoptions_t *, rocksdb_envoptions_create, (void), ()) \
  F(void, rocksdb_envoptions_destroy, (rocksdb_envoptions_t *a), (a)) \
  F(rocksdb_filterpolicy_t *, rocksdb_filterpolicy_create_bloom_full, (double a), (a)) \
  F(void, rocksdb_flush_wal, (rocksdb_t *a, unsigned char b, char **c), (a, b, c)) \
  F(void, rocksdb_free, (void *a), (a)) \
  F(void, rocksdb_get_options_from_string, \
    (const rocksdb_options_t *a, const char *b, rocksdb_options_t *c, char **d), (a, b, c, d)) \
  F(rocksdb_pinnableslice_t *, rocksdb_get_pinned, \
    (rocksdb_t *a, const rocksdb_readoptions_t *b, const char *c, size_t d, char **e), (a, b, c, d, e)) \
  F(void, rocksdb_ingest_external_file, \
    (rocksdb_t *a, const char *const *b, const size_t c, const rocksdb_ingestexternalfileoptions_t *d, char **e), \
     (a, b, c, d, e)) \
  F(rocksdb_ingestexternalfileoptions_t *, rocksdb_ingestexternalfileoptions_create, (void), ()) \
  F(void, rocksdb_ingestexternalfileoptions_destroy, (rocksdb_ingestexternalfileoptions_t *a), (a)) \
  F(void, rocksdb_ingestexternalfileoptions_set_move_files, \
    (rocksdb_ingestexternalfileoptions_t *a, unsigned char b), (a, b)) \
  F(void, rocksdb_iter_destroy, (rocksdb_iterator_t *a), (a)) \
  F(void, rocksdb_iter_get_error, (const rocksdb_iterator_t *a, char **b), (a, b)) \
  F(const char *, rocksdb_iter_key, (const rocksdb_iterator_t *a, size_t *b), (a, b)) \
  F(void, rocksdb_iter_next, (rocksdb_iterator_t *a), (a)) \
  F(void, rocksdb_iter_seek, (rocksdb_iterator_t *a, const char *b, size_t c), (a, b, c)) \
  F(unsigned char, rocksdb_iter_valid, (const rocksdb_iterator_t *a), (a)) \
  F(const char *, rocksdb_iter_value, (const rocksdb_iterator_t *a, size_t *b), (a, b)) \
  F(rocksdb_t *, rocksdb_open_column_families, \
    (const rocksdb_options_t *a, const char *b, int c, const char *const *d, const rocksdb_options_t *const *e, \
     rocksdb_column_family_handle_t **f, char **g), (a, b, c, d, e, f, g)) \
  F(rocksdb_options_t *, rocksdb_options_create, (void), ()) \
  F(void, rocksdb_options_destroy, (rocksdb_options_t *a), (a)) \
  F(void, rocksdb_options_increase_parallelism, (rocksdb_options_t *a, int b), (a, b)) \
  F(void, rocksdb_options_set_block_based_table_factory, \
    (rocksdb_options_t *a, rocksdb_block_based_table_options_t *b), (a, b)) \
  F(void, rocksdb_options_set_compression, (rocksdb_options_t *a, int b), (a, b)) \
  F(void, rocksdb_options_set_create_if_missing, (rocksdb_options_t *a, unsigned char b), (a, b)) \
  F(void, rocksdb_pinnableslice_destroy, (rocksdb_pinnableslice_t *a), (a)) \
  F(const char *, rocksdb_pinnableslice_value, (const rocksdb_pinnableslice_t *a, size_t *b), (a, b)) \
  F(rocksdb_readoptions_t *, rocksdb_readoptions_create, (void), ()) \
  F(void, rocksdb_readoptions_destroy, (rocksdb_readoptions_t *a), (a)) \
  F(void, rocksdb_readoptions_set_snapshot, (rocksdb_readoptions_t *a, const rocksdb_snapshot_t *b), (a, b)) \
  F(void, rocksdb_readoptions_set_verify_checksums, (rocksdb_readoptions_t *a, unsigned char b), (a, b)) \
  F(void, rocksdb_release_snapshot, (rocksdb_t *a, const rocksdb_snapshot_t *b), (a, b)) \
  F(rocksdb_sstfilewriter_t *, rocksdb_sstfilewriter_create, \
    (const rocksdb_envoptions_t *a, const rocksdb_options_t *b), (a, b)) \
  F(void, rocksdb_sstfilewriter_destroy, (rocksdb_sstfilewriter_t *a), (a)) \
  F(void, rocksdb_sstfilewriter_finish, (rocksdb_sstfilewriter_t *a, char **b), (a, b)) \
  F(void, rocksdb_sstfilewriter_open, (rocksdb_sstfilewriter_t *a, const char *b, char **c), (a, b, c)) \
  F(void, rocksdb_sstfilewriter_put, \
    (rocksdb_sstfilewriter_t *a, const char *b, size_t c, const char *d, size_t e, char **f), (a, b, c, d, e, f)) \
  F(void, rocksdb_write, \
    (rocksdb_t *a, const rocksdb_writeoptions_t *b, rocksdb_writebatch_t *c, char **d), (a, b, c, d)) \
  F(rocksdb_writebatch_t *, rocksdb_writebatch_create, (void), ()) \
  F(void, rocksdb_writebatch_delete, (rocksdb_writebatch_t *a, const char *b, size_t c), (a, b, c)) \
  F(void, rocksdb_writebatch_destroy, (rocksdb_writebatch_t *a), (a)) \
  F(void, rocksdb_writebatch_put, \
    (rocksdb_writebatch_t *a, const char *b, size_t c, const char *d, size_t e), (a, b, c, d, e)) \
  F(rocksdb_writeoptions_t *, rocksdb_writeoptions_create, (void), ()) \
  F(void, rocksdb_writeoptions_destroy, (rocksdb_writeoptions_t *a), (a)) \
  F(void, rocksdb_writeoptions_set_sync, (rocksdb_writeoptions_t *a, unsigned char b), (a, b))
