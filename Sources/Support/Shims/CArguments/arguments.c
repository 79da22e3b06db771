// Swift's CommandLine reads /proc/self/cmdline, and is empty if that is unreadable, as in a chroot or in some
// containers. A server would then start without its flags, on the wrong store and port.
#include "arguments.h"

#include <features.h>
#include <stddef.h>
#include <string.h>

#ifndef __GLIBC__
#error "glibc gives constructors what it gives main; of other C libraries that is not known"
#endif

static int count;
static char **words;

__attribute__((constructor)) static void keep(int argc, char **argv, char **environment) {
  (void)environment;
  count = argc;
  words = argv;
}

int nt_argument_count(void) { return count; }

const char *nt_argument(int at) { return at >= 0 && at < count ? words[at] : NULL; }

void nt_hide_argument(int at, int from) {
  if (at < 0 || at >= count || from < 0) return;
  size_t length = strlen(words[at]);
  if ((size_t)from >= length) return;
  // Zero the rest, which hides the length too.
  memset(words[at] + from, 0, length - from);
  words[at][from] = 'x';
}
