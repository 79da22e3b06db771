// The fast lookups, compiled for each instruction set. They are in C because Swift cannot inline the searches of heads.h,
// which use CPU features beyond the compilation target. With the hash and the comparisons of prefixes in Swift, a get
// took a tenth more instructions.
//
// Every read stays inside its page or key, whatever the pages and the hints contain.
#include "batches.h"
#include "fingers.h"

// The C API's library exports every visible name that begins with nt_.
#define HIDDEN __attribute__((visibility("hidden")))

#define DESCENT(way, attributes)                                                                                       \
  static const Way way;                                                                                                \
  attributes static long compare_separators_##way(                                                                     \
      Pages *pages, const void *page, const void *key, long length, long first) {                                      \
    return compare_separators(pages, page, key, length, first, way);                                                   \
  }                                                                                                                    \
  attributes static Span get_again_##way(Pages *pages, Span key) { return get(pages, key, false, way); }               \
  attributes static Span get_from_root_##way(Pages *pages, Span key) { return get(pages, key, true, way); }            \
  attributes static Span place_finger_##way(Pages *pages, Span key) { return place_finger(pages, key, way); }          \
  attributes static Span move_finger_##way(Pages *pages, Span key) { return move_finger(pages, key, way); }            \
  attributes static Span get_nearby_##way(Pages *pages, Span key) { return get_nearby(pages, key, way); }              \
  attributes static void trace_forks_##way(Pages *pages, const void *key, long length) {                               \
    trace_forks(pages, key, length, way);                                                                              \
  }                                                                                                                    \
  attributes static Span get_##way(Pages *pages, Span key) {                                                           \
    if (unlikely(!pages->finger)) return get_again_##way(pages, key);                                                  \
    return is_in_use(pages->finger) ? get_nearby_##way(pages, key) : get_from_root_##way(pages, key);                  \
  }                                                                                                                    \
  attributes static void get_many_##way(Pages *pages, Span *spans, size_t count) {                                     \
    const size_t done = get_some_nearby(pages, spans, count, way);                                                     \
    if (done < count) get_many(pages, spans + done, count - done, way);                                                \
  }                                                                                                                    \
  attributes static long seek_plainly_##way(Pages *pages, Span key, struct nt_path_step *path) {                       \
    return can_seek_nearby(pages) ? seek_nearby(pages, key, path, way) : seek_plainly(pages, key, path, way);          \
  }                                                                                                                    \
  attributes static long seek_##way(Pages *pages, Span key, struct nt_path_step *path, long options) {                 \
    return pages->bucket_count ? seek(pages, key, path, options, way) : seek_plainly_##way(pages, key, path);          \
  }                                                                                                                    \
  static const Way way = {                                                                                             \
      nt_count_below_##way, find_tag_##way,   hash_blocks_##way, compare_separators_##way, get_again_##way,            \
      seek_plainly_##way,   get_nearby_##way, move_finger_##way, place_finger_##way,       trace_forks_##way};         \
  HIDDEN const struct nt_descent nt_##way##_descent = {get_##way, get_many_##way, seek_##way};

// Without `noinline`, Swift's clang takes some of these functions for cold, and optimizes them for size.
DESCENT(scalar, __attribute__((noinline)))
DESCENT(vector, __attribute__((noinline)) NT_VECTOR)
