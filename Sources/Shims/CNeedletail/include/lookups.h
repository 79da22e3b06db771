// The fast descent of gets, batched gets and seeks. Sources/Backend/Tree/Lookup.swift calls it.
#pragma once
#include "heads.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// A published tree in the mapping; see `TreeView`.
struct nt_pages {
  const void *_Nonnull base;
  uint64_t shift;
  long size;
  /// NULL if reads do not verify pages.
  const void *_Nullable verified;
  /// The common prefix of all keys, in the root.
  const void *_Nonnull prefix;
  long prefix_length;
  /// The root's page number and level, and the number of pages in the file.
  uint32_t root, level, limit;
  /// Separates equal keys of trees that share buckets.
  uint8_t seed;
  /// Whether a hint may choose among tied children.
  bool guesses;
  /// Set only by a mutant.
  bool omits_prefix;
  /// The tree's hints: `bucket_count` buckets of NT_BUCKET_BYTES, or none.
  void *_Nullable buckets;
  uint64_t bucket_count;
  /// The most keys that can have valid hints in those buckets.
  uint64_t key_count;
};

enum { NT_BUCKET_BYTES = 32 };

/// The most keys in a batch: enough to keep the CPU's miss buffers full.
enum { NT_BATCH = 16 };

/// A key of 1 to `keyMax` bytes, or a value. In a result, `count` may be one of the codes below.
struct nt_span {
  const void *_Nullable start;
  long count;
};

enum {
  NT_MISSING = -1,
  /// The lookup met an unverified page or failed a check, and must be repeated on the checked path.
  NT_UNUSUAL = -2,
  /// The value is in an overflow run, and `start` points to its reference.
  NT_OVERFLOW = -3,
  /// The lookup has not ended. The descent never returns this.
  NT_SEARCHING = -4,
};

/// A page on the way to a key, and the child or entry in it.
struct nt_path_step {
  const void *_Nonnull page;
  long index;
};

/// The descent, compiled for one instruction set.
struct nt_descent {
  struct nt_span (*_Nonnull get)(const struct nt_pages *_Nonnull pages, struct nt_span key);
  /// Replaces each key with its result. Codes stay.
  void (*_Nonnull get_many)(const struct nt_pages *_Nonnull pages, struct nt_span *_Nonnull spans, size_t count);
  /// Fills `path` from the root to the leaf, whose index is that of the first entry not less than the key. Returns
  /// false in place of NT_UNUSUAL, and for a key without the tree's prefix. It uses no hints.
  bool (*_Nonnull seek)(const struct nt_pages *_Nonnull pages, struct nt_span key, struct nt_path_step *_Nonnull path);
};

extern const struct nt_descent nt_scalar_descent, nt_vector_descent;

static inline const struct nt_descent *_Nonnull nt_best_descent(void) {
  return nt_has_vectors() ? &nt_vector_descent : &nt_scalar_descent;
}
