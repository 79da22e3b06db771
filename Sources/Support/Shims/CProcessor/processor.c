// For benchmarks only. A switch in the engine would be tested at every search. This instead changes the data behind
// __builtin_cpu_supports (CDescent/include/heads.h), which the compiler's runtime initializes before main.
#include "processor.h"

#if defined(__x86_64__)
struct model {
  unsigned vendor, type, subtype, features;
};
extern struct model model __asm__("__cpu_model") __attribute__((visibility("hidden")));

int nt_search_one_by_one(int on) {
  static const unsigned avx2 = 1u << 10;
  static int has = -1;
  if (has < 0) {
    __builtin_cpu_init();
    has = __builtin_cpu_supports("avx2") != 0;
  }
  if (!has) return 0;
  unsigned wanted = on ? model.features & ~avx2 : model.features | avx2;
  // Write only on a change, so that readers keep the cache line.
  if (model.features != wanted) model.features = wanted;
  return !__builtin_cpu_supports("avx2") == !!on;
}
#else
int nt_search_one_by_one(int on) {
  (void)on;
  return 0;
}
#endif
