// Reports an unreadable page of a mapped file, which the kernel signals only by SIGBUS. For executables only: a library
// must leave signal handling to its host.
#pragma once
#include <fcntl.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static size_t nt_fault_page_size = 4096;

static inline size_t nt_append(char *_Nonnull line, size_t at, size_t room, const char *_Nonnull text) {
  while (*text && at < room) line[at++] = *text++;
  return at;
}

static inline size_t nt_append_number(char *_Nonnull line, size_t at, size_t room, uint64_t value) {
  char digits[21];
  size_t first = 20;
  digits[20] = 0;
  do digits[--first] = (char)('0' + value % 10);
  while (value /= 10);
  return nt_append(line, at, room, digits + first);
}

/// Parses a hexadecimal number in a line of /proc/self/maps, and advances `line` past it.
static inline uint64_t nt_hex(const char *_Nonnull *_Nonnull line) {
  uint64_t value = 0;
  for (;; (*line)++) {
    const char c = **line;
    if (c >= '0' && c <= '9') value = value << 4 | (uint64_t)(c - '0');
    else if (c >= 'a' && c <= 'f') value = value << 4 | (uint64_t)(c - 'a' + 10);
    else return value;
  }
}

/// Whether the line "START-END PERMISSIONS OFFSET DEVICE INODE PATH" maps a file at `address`. If so, sets `path` and
/// `offset`.
static inline int nt_is_mapped_here(
    const char *_Nonnull line, uint64_t address, const char *_Nullable *_Nonnull path, uint64_t *_Nonnull offset) {
  const uint64_t start = nt_hex(&line);
  if (*line++ != '-' || address < start || address >= nt_hex(&line)) return 0;
  const char *slash = strchr(line, '/');
  if (!slash || strlen(line) < 6) return 0;
  line += 6;
  *offset = nt_hex(&line) + (address - start);
  *path = slash;
  return 1;
}

/// Finds the file that is mapped at an address. Async-signal-safe.
static inline int nt_find_mapping(uint64_t address, char *_Nonnull line, size_t room, uint64_t *_Nonnull offset) {
  const int maps = open("/proc/self/maps", O_RDONLY | O_CLOEXEC);
  if (maps < 0) return 0;
  static char piece[4096];
  size_t used = 0;
  int found = 0;
  for (ssize_t n; !found && (n = read(maps, piece, sizeof piece)) > 0;) {
    for (ssize_t i = 0; i < n && !found; i++) {
      if (piece[i] != '\n') {
        if (used < room - 1) line[used++] = piece[i];
        continue;
      }
      line[used] = 0;
      used = 0;
      const char *path = NULL;
      if (!nt_is_mapped_here(line, address, &path, offset)) continue;
      memmove(line, path, strlen(path) + 1);
      found = 1;
    }
  }
  close(maps);
  return found;
}

static inline void nt_report_fault(int signal, siginfo_t *_Nonnull info, void *_Nullable context) {
  (void)context;
  static int reporting;
  // Another thread is already reporting, and will exit the process.
  if (__atomic_exchange_n(&reporting, 1, __ATOMIC_SEQ_CST)) for (;;) pause();
  static char path[4352], text[8192];
  uint64_t offset = 0;
  if (!nt_find_mapping((uint64_t)(uintptr_t)info->si_addr, path, sizeof path, &offset)) {
    // The address is not in a mapped file, so the default action applies.
    struct sigaction standard = {.sa_handler = SIG_DFL};
    sigaction(signal, &standard, NULL);
    raise(signal);
    return;
  }
  const size_t room = sizeof text - 1;
  size_t n = nt_append(text, 0, room, "needletail: ");
  n = nt_append(text, n, room, path);
  n = nt_append(text, n, room, ": page ");
  n = nt_append_number(text, n, room, offset / nt_fault_page_size);
  n = nt_append(text, n, room, " (byte ");
  n = nt_append_number(text, n, room, offset);
  n = nt_append(
      text, n, room,
      ") cannot be read: the disk fails there, or the file was cut. Restore a snapshot; where there is none, needletail db "
      "backup --skip-damaged saves the other pages.");
  text[n++] = '\n';
  if (write(STDERR_FILENO, text, n) < 0) _exit(1);
  _exit(1);
}

/// Installs the handler: an unreadable page then exits the process with status 1 and a message that names the page.
static inline int nt_report_unreadable_pages(size_t page_size) {
  nt_fault_page_size = page_size;
  struct sigaction action = {.sa_sigaction = nt_report_fault, .sa_flags = SA_SIGINFO};
  sigemptyset(&action.sa_mask);
  return sigaction(SIGBUS, &action, NULL);
}
