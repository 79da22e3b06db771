// Preloaded into the server, controls its reads from the disk.
//
//   STALL=PATH  While that file exists, the disk threads stop in their next read.
//   EVICT=1     A thread evicts the database file continuously. A small store is read back at once, so `mincore` also
//               reports every third page as missing, and reactors appear to take page faults.
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_thread(const char *prefix) {
  char name[16] = "";
  prctl(PR_GET_NAME, name);
  return !strncmp(name, prefix, strlen(prefix));
}

/// A disk thread calls it around each read.
int getrusage(__rusage_who_t who, struct rusage *usage) {
  static __thread long faults;
  while (getenv("STALL") && is_thread("disk") && !access(getenv("STALL"), F_OK)) usleep(2000);
  int result = syscall(SYS_getrusage, who, usage);
  if (getenv("EVICT") && who == RUSAGE_THREAD && is_thread("reactor")) usage->ru_majflt += ++faults;
  return result;
}

int mincore(void *start, size_t length, unsigned char *flags) {
  static __thread unsigned seed;
  int result = syscall(SYS_mincore, start, length, flags);
  if (getenv("EVICT") && length && is_thread("reactor") && rand_r(&seed) % 3 == 0) flags[0] = 0;
  return result;
}

/// MADV_PAGEOUT loses no data, even if the range has become other memory.
static void evict(void *start, const char *path) {
  int file = open(path, O_RDONLY | O_CLOEXEC);
  if (file < 0) return;
  sync_file_range(file, 0, 0, SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
  madvise(start, lseek(file, 0, SEEK_END), MADV_PAGEOUT);
  posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
  close(file);
}

static void *keep_evicting(void *unused) {
  for (char line[4096], path[4096];; usleep(10000)) {
    FILE *maps = fopen("/proc/self/maps", "re");
    for (void *start; maps && fgets(line, sizeof line, maps);)
      if (strstr(line, "/db\n") && sscanf(line, "%p%*[^/]%4095[^\n]", &start, path) == 2) evict(start, path);
    if (maps) fclose(maps);
  }
  return unused;
}

/// The server expects all threads to block its signals.
__attribute__((constructor)) static void start(int count, char **arguments) {
  if (!getenv("EVICT") || !count || strcmp(basename(arguments[0]), "needletail")) return;
  sigset_t all, before;
  pthread_t thread;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  pthread_create(&thread, NULL, keep_evicting, NULL);
  pthread_sigmask(SIG_SETMASK, &before, NULL);
}
