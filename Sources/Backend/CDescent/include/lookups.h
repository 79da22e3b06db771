// The fast descent of gets, batched gets and seeks. Sources/Backend/Tree/Reading/Lookup.swift calls it.
// docs/internals/engine.md explains the algorithm; in the code, begin with descent.h.
#pragma once
#include "heads.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct nt_finger;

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
  /// Separates equal keys of trees that share buckets.
  uint8_t seed;
  /// Whether a hint may choose among tied children.
  bool guesses;
  /// Set only by mutants.
  bool omits_prefix, trusts_ends;
  /// The tree's hints: `bucket_count` buckets of NT_BUCKET_BYTES, or none.
  void *_Nullable buckets;
  uint64_t bucket_count;
  /// The most keys that can have valid hints in those buckets.
  uint64_t key_count;
  /// Without one, a lookup verifies no page, and a single get follows no hint.
  struct nt_finger *_Nullable finger;
};

enum { NT_BUCKET_BYTES = 32 };

/// No valid tree is deeper: with two children in each branch, it would have at least 2^24 leaves.
enum { NT_DEPTH_LIMIT = 24 };

/// The most keys in a batch: enough to keep the CPU's miss buffers full.
enum { NT_BATCH = 16 };

/// A key of 1 to `keyMax` bytes, or a value. In a result, `count` may be one of the codes below.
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
  /// The lookup has not ended. The descent never returns this.
  NT_SEARCHING = -4,
};

/// A branch above a finger's leaf.
struct nt_fork {
  uint32_t page;
  uint16_t child, prefix_length;
  /// The hints of keys with a head from `low` to `low + width`, exclusive, record this choice as `distance` in `bits` bits.
  uint64_t low, width;
  uint32_t distance, bits;
};

enum { NT_FORKS = 6, NT_PENDING_HINTS = 8 };

/// Where one reader's last lookup in a tree has ended: see fingers.h. A new one is zero but for the first two fields.
struct nt_finger {
  /// Verifies a branch's child. Returns false if the checked path must take over.
  bool (*_Nullable verify)(const struct nt_pages *_Nonnull pages, const void *_Nonnull branch, long child);
  void *_Nullable context;
  /// The address of the reference to the last descent's leaf.
  uintptr_t reference;
  /// The finger is in use while `wait` is negative. Lookups near their predecessors count it down from `pause`.
  int32_t wait, pause, credit;
  /// The root above the leaf, or 0 if there is no leaf. The reader clears it for each new snapshot.
  uint32_t root;
  uint32_t leaf;
  /// Entry i prefetches `share` bytes of the leaf `ahead`, from `first + i * share` on.
  uint32_t ahead, first, share;
  /// The leaf's entries, the last key's entry, and the expected distance to the next one.
  int32_t count, entry, stride;
  /// The forks' choices for the last key, as in `Lookup`.
  uint32_t trail, used;
  /// How many of the next gets do not count towards a region of hints. `verify` sets it.
  uint8_t uncounted_gets;
  /// The hints in a row that were found to exist, and a counter for sampling the next ones.
  uint8_t known_hints, skipped_hints;
  /// Hints whose buckets are on their way from memory, each below the high half of its key's hash.
  uint8_t pending_index;
  uint64_t pending[NT_PENDING_HINTS];
  /// From the lowest branch upwards.
  struct nt_fork forks[NT_FORKS];
};

/// A page on the way to a key, and the child or entry in it.
struct nt_path_step {
  const void *_Nonnull page;
  long index;
};

/// A seek's options, which Sources/Backend/Tree/Reading/SeekHints.swift chooses. An absent key gets a hint only with the first.
/// With the second, only a sample of the keys uses hints. Their hashes select it.
enum { NT_HINTS_FOR_ABSENT = 1, NT_HINTS_FOR_SAMPLE = 2 };

/// One key in this many belongs to the sample.
enum { NT_SAMPLE_PERIOD = 16 };

/// The bits of a seek's outcome.
enum { NT_SEEK_DONE = 1, NT_SEEK_ABSENT = 2, NT_SEEK_IN_SAMPLE = 4, NT_SEEK_HAD_HINT = 8, NT_SEEK_MET_TIE = 16 };

/// The descent, compiled for one instruction set.
struct nt_descent {
  struct nt_span (*_Nonnull get)(const struct nt_pages *_Nonnull pages, struct nt_span key);
  /// Replaces each key with its result. Codes stay.
  void (*_Nonnull get_many)(const struct nt_pages *_Nonnull pages, struct nt_span *_Nonnull spans, size_t count);
  /// Fills `path` from the root to the leaf, whose index is that of the first entry not less than the key. Returns the
  /// outcome, which lacks NT_SEEK_DONE in place of NT_UNUSUAL, and for a key without the tree's prefix.
  long (*_Nonnull seek)(
      const struct nt_pages *_Nonnull pages, struct nt_span key, struct nt_path_step *_Nonnull path, long options);
};

extern const struct nt_descent nt_scalar_descent, nt_vector_descent;

static inline const struct nt_descent *_Nonnull nt_best_descent(void) {
  return nt_has_vectors() ? &nt_vector_descent : &nt_scalar_descent;
}
