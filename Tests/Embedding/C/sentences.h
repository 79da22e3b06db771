/* Values that compress, for the tests of compressed trees. */
#ifndef SENTENCES_H
#define SENTENCES_H

#include "check.h"

/* Fills a buffer with words. The numbers choose them, and dictionaries of different languages have little in common. */
static inline nt_bytes write_sentence(char *buffer, size_t size, uint32_t language, uint32_t number) {
  uint64_t state = number;
  for (size_t at = 0; at < size;) {
    state = state * 6364136223846793005ull + 1442695040888963407ull;
    uint64_t word = ((state >> 59) + 32ull * language + 1) * 0x9E3779B97F4A7C15ull;
    for (int i = 0; i < 12 && at < size; i++, word /= 26) buffer[at++] = i < 11 ? 'a' + word % 26 : ' ';
  }
  return bytes(buffer, size);
}

static inline nt_tree *create_compressed(nt_txn *txn, const char *name) {
  nt_tree *tree;
  OK(nt_tree_open(txn, name, NT_CREATE | NT_COMPRESSED, &tree));
  return tree;
}

static inline int try_train(nt_txn *txn, nt_tree *tree, uint32_t language, uint64_t total_bytes) {
  static char sample[64 << 10];
  nt_bytes value = write_sentence(sample, sizeof sample, language, 0);
  return nt_tree_train(txn, tree, 1, &value, total_bytes);
}

static inline nt_tree *create_trained(nt_txn *txn, const char *name, uint32_t language) {
  nt_tree *tree = create_compressed(txn, name);
  OK(try_train(txn, tree, language, 0));
  return tree;
}

#endif
