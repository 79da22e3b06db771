/* How an environment opens its file, also after a fork or a replacement. */
#include "engine.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

enum { LOCK_WAIT_MILLISECONDS = 2000, RETRY_MILLISECONDS = 10, RESIDENCY_MILLISECONDS = 100 };

static unsigned long last_id;

static int64_t milliseconds(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
  return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

Attachment *attachment_retain(Attachment *attachment) {
  attachment->references++;
  return attachment;
}

void attachment_release(Attachment *attachment) {
  if (!attachment || --attachment->references > 0) return;
  nt_close(attachment->handle);
  free(attachment);
}

void environment_detach(Environment *env) {
  if (env->inherited) nt_reopen(env->inherited->handle, NULL);
  env->inherited = NULL;
  attachment_release(env->process.attachment);
  env->process.attachment = NULL;
}

void process_state_init(ProcessState *state) {
  *state = (ProcessState){.generation = process_generation, .writer_call = PTHREAD_MUTEX_INITIALIZER};
  link_init(&state->transactions);
  sem_init(&state->write_lock, 0, 1);
}

void environment_adopt(Environment *env) {
  if (env->process.generation == process_generation) return;
  if (env->process.attachment) env->inherited = env->process.attachment;
  if (!link_is_empty(&env->process.transactions)) env->inherits_transactions = true;
  process_state_init(&env->process);
}

void environment_measure(Environment *env) {
  nt_db_info info = {.size = sizeof info};
  if (!env->process.attachment || nt_info(env->process.attachment->handle, &info) != NT_OK) return;
  env->exceeds_memory = info.exceeds_memory;
  env->process.attachment->page_size = info.page_size;
}

void environment_follow_growth(Environment *env) {
  if (!env->process.attachment->shared) return;
  int64_t now = milliseconds();
  if (now < env->process.attachment->next_measurement) return;
  env->process.attachment->next_measurement = now + RESIDENCY_MILLISECONDS;
  environment_measure(env);
}

/* A network file system rejects NT_SHARED. */
static int open_file(const char *file, uint32_t flags, Attachment *opened) {
  nt_options options = {.size = sizeof options, .flags = flags};
  int code = nt_open(file, &options, &opened->handle);
  if (code == NT_IO && errno == ENOTSUP && flags & NT_SHARED)
    return open_file(file, flags & ~(NT_SHARED | NT_TAKE_TURNS), opened);
  opened->shared = flags & NT_SHARED;
  return code;
}

static uint32_t open_flags(const Environment *env) {
  if (env->immutable) return NT_IMMUTABLE;
  if (env->readonly) return NT_SHARED | NT_READ_ONLY;
  return NT_SHARED | NT_TAKE_TURNS | (env->has_opened ? 0 : NT_CREATE);
}

static int open_path(const char *file, uint32_t flags, Attachment *opened) {
  struct stat status;
  /* Even without NT_CREATE, a writer makes a database of an empty file. A job may be about to fill it. */
  if (!(flags & (NT_CREATE | NT_READ_ONLY | NT_IMMUTABLE)) && stat(file, &status) == 0 && status.st_size == 0) {
    errno = ENODATA;
    return NT_NOT_FOUND;
  }
  FileID before = file_id(file);
  int code = open_file(file, flags, opened);
  /* The conversion of an old file replaces it. Only another open can tell which file it has. */
  if (code == NT_OK && before.inode != 0 && !file_id_matches(before, file_id(file))) {
    nt_close(opened->handle);
    before = file_id(file);
    code = open_file(file, flags, opened);
  }
  /* Another file may have taken the name meanwhile. A file that this open has created had no name before. */
  if (code == NT_OK) opened->file = file_id(file);
  if (before.inode != 0 && !file_id_matches(before, opened->file)) opened->file = (FileID){0};
  return code;
}

/* Opens the file of the inherited attachment if possible, and otherwise the one that the path names. With follows, another
 * file at the path comes first: a short-lived worker would end before the library's own check. Needs no GIL. */
static int open_attachment(const Attachment *inherited, bool follows, const char *file, uint32_t flags,
                           Attachment *opened) {
  if (inherited) {
    if (follows && !file_id_matches(inherited->file, file_id(file)) && open_path(file, flags, opened) == NT_OK) return NT_OK;
    *opened = (Attachment){.shared = inherited->shared, .file = inherited->file};
    int code = nt_reopen(inherited->handle, &opened->handle);
    if (code != NT_REPLACED && !(code == NT_IO && errno == EBADF)) return code;
  }
  return open_path(file, flags, opened);
}

/* Opens the file once. On success the result replaces the previous attachment, whose transactions stay valid. */
static int try_attach(Environment *env, Attachment *opened) {
  const char *file = PyBytes_AsString(env->file);
  uint32_t flags = open_flags(env) | NT_COMPRESSED | (env->warms ? 0 : NT_NO_WARMING);
  bool follows = !env->immutable && !env->inherits_transactions;
  env->process.opening = true;
  env->process.busy++;
  PyThreadState *thread = PyEval_SaveThread();
  int code = open_attachment(env->inherited, follows, file, flags, opened);
  PyEval_RestoreThread(thread);
  env->process.busy--;
  env->process.opening = false;
  if (code != NT_OK) return code;
  environment_detach(env);
  opened->id = ++last_id;
  env->process.attachment = attachment_retain(opened);
  env->has_opened = true;
  environment_measure(env);
  return NT_OK;
}

static void pause_before_retry(void) {
  PyThreadState *thread = PyEval_SaveThread();
  nanosleep(&(struct timespec){.tv_nsec = RETRY_MILLISECONDS * 1000000}, NULL);
  PyEval_RestoreThread(thread);
}

/* Attaches, or pauses if the file is busy and the deadline allows another attempt. A writer's turn ends soon. */
static bool attach_or_pause(Environment *env, int64_t deadline) {
  Attachment *opened = calloc(1, sizeof *opened);
  if (!opened) return PyErr_NoMemory();
  int code = try_attach(env, opened);
  if (code == NT_OK) return true;
  discard_warning();
  bool retries = code == NT_BUSY && (opened->shared || env->immutable) && milliseconds() < deadline;
  if (retries) pause_before_retry();
  else raise_open_error(env, opened, code);
  free(opened);
  return retries;
}

/* Other threads and signal handlers run between the steps, so each step checks the environment again. */
int environment_follow(Environment *env, unsigned long replaced) {
  int64_t deadline = milliseconds() + LOCK_WAIT_MILLISECONDS;
  while (issue_warning() && PyErr_CheckSignals() == 0) {
    if (env->closed || !env->file) {
      raise_error("Error", "the environment is closed");
      break;
    }
    environment_adopt(env);
    if (environment_is_attached(env) && env->process.attachment->id != replaced) return NT_OK;
    if (!env->process.opening) {
      if (!attach_or_pause(env, deadline)) return NT_REPLACED;
    } else if (!yield_to_threads()) {
      raise_error("LockError", "the interpreter is shutting down, and another thread is opening the file");
      break;
    }
  }
  return RAISED;
}

bool environment_is_attached(const Environment *env) {
  return !env->closed && env->process.generation == process_generation && env->process.attachment;
}

bool environment_enter(Environment *env) { return environment_is_attached(env) || environment_follow(env, 0) == NT_OK; }

bool environment_enter_writer(Environment *env) {
  if (env->readonly && !env->closed) return raise_error("ReadonlyError", "the environment is read-only");
  return environment_enter(env);
}

/* An environment with lock=False excludes writers only to protect its snapshots. Those of this process that have none
 * release the file, and open it again on their next use. */
static bool detach_idle_readers(FileID file) {
  bool found = false;
  for (Link *node = environments.next; node != &environments; node = node->next) {
    Environment *env = LINK_OWNER(Environment, node);
    if (!env->immutable || !environment_is_attached(env) || env->process.busy ||
        !link_is_empty(&env->process.transactions) || !file_id_matches(file, env->process.attachment->file))
      continue;
    environment_detach(env);
    found = true;
  }
  return found;
}

bool environment_await_writing(Environment *env, int64_t *deadline) {
  if (environment_is_attached(env) && detach_idle_readers(env->process.attachment->file)) return true;
  if (*deadline == 0) *deadline = milliseconds() + LOCK_WAIT_MILLISECONDS;
  if (milliseconds() >= *deadline) return raise_write_excluded(env);
  pause_before_retry();
  return true;
}
