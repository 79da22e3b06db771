// The fast descent through a tree's branches, for one key or many. Sources/Backend/Tree/Reading/Lookup.swift calls it,
// and searches the leaf.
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
  /// See `VerifiedPages.bits`. NULL if reads do not verify pages. The root has been verified.
  const void *_Nullable verified;
  /// The common prefix of all keys, in the root.
  const void *_Nonnull prefix;
  long prefix_length;
  /// The root's page number and level, and the number of pages in the file.
  uint32_t root, level, limit;
  /// Verifies a branch's child. Returns false if the checked path must take over.
  bool (*_Nonnull verify)(const struct nt_pages *_Nonnull pages, const void *_Nonnull branch, long child);
  void *_Nullable context;
};

/// No valid tree is deeper: with two children in each branch, it would have at least 2^24 leaves.
enum { NT_DEPTH_LIMIT = 24 };

/// The most keys in a batch: enough to keep the CPU's miss buffers full.
enum { NT_BATCH = 16 };

/// A key of 1 to `keyMax` bytes, a value, or a leaf and its `LeafSummary`. In a result, `count` may be one of the codes below.
struct nt_span {
  const void *_Nullable start;
  long count;
};

enum {
  NT_MISSING = -1,
  /// The lookup could not verify a page or failed a check, and must be repeated on the checked path.
  NT_UNUSUAL = -2,
  /// The value is in an overflow run, and `start` points to its reference.
  NT_OVERFLOW = -3,
};

/// A branch on the way to a key, and the child in it.
struct nt_path_step {
  const void *_Nonnull page;
  long index;
};

/// The descent, compiled for one instruction set. It ends at a verified leaf, whose first line it prefetches and does not read.
struct nt_descent {
  /// Fills `path` from the root on, unless that is NULL. A key without the tree's prefix is NT_MISSING.
  struct nt_span (*_Nonnull find_leaf)(
      const struct nt_pages *_Nonnull pages, struct nt_span key, struct nt_path_step *_Nullable path);
  /// Replaces each key with its leaf. Codes stay.
  void (*_Nonnull find_leaves)(const struct nt_pages *_Nonnull pages, struct nt_span *_Nonnull spans, size_t count);
};

extern const struct nt_descent nt_scalar_descent, nt_vector_descent;

static inline const struct nt_descent *_Nonnull nt_best_descent(void) {
  return nt_has_vectors() ? &nt_vector_descent : &nt_scalar_descent;
}
