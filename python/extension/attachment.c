/* How an environment opens its file: as the writer or as a reader, and again after a fork or a replacement. */
#include "engine.h"

#include <errno.h>
#include <stdlib.h>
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
  attachment_release(env->attachment);
  env->attachment = NULL;
}

void environment_adopt(Environment *env) {
  if (env->generation == process_generation) return;
  env->generation = process_generation;
  env->attachment = NULL;
  env->readonly = true;
  env->opening = false;
  env->busy = 0;
  link_init(&env->transactions);
}

void environment_measure(Environment *env) {
  nt_db_info info = {.size = sizeof info};
  if (!env->attachment || nt_info(env->attachment->handle, &info) != NT_OK) return;
  env->exceeds_memory = info.exceeds_memory;
  env->attachment->page_size = info.page_size;
}

void environment_follow_growth(Environment *env) {
  if (env->attachment->writes || !env->attachment->shared) return;
  int64_t now = milliseconds();
  if (now < env->attachment->next_measurement) return;
  env->attachment->next_measurement = now + RESIDENCY_MILLISECONDS;
  environment_measure(env);
}

/* A network file system rejects NT_SHARED. */
static int open_file(const char *file, uint32_t flags, Attachment *opened) {
  nt_options options = {.size = sizeof options, .flags = flags};
  int code = nt_open(file, &options, &opened->handle);
  if (code == NT_IO && errno == ENOTSUP && flags & NT_SHARED) return open_file(file, flags & ~NT_SHARED, opened);
  opened->shared = flags & NT_SHARED;
  opened->writes = !(flags & (NT_READ_ONLY | NT_IMMUTABLE));
  return code;
}

/* Only the first open creates the file. A reader of a replaced file must not take the writer's role by reopening. */
static uint32_t open_flags(const Environment *env, bool must_write) {
  if (env->immutable) return NT_IMMUTABLE;
  if (env->readonly || (env->role == ROLE_READER && !must_write)) return NT_SHARED | NT_READ_ONLY;
  return NT_SHARED | (env->role == ROLE_NONE ? NT_CREATE : 0);
}

/* Opens the file once. On success the result replaces the previous attachment, whose transactions stay valid. */
static int try_attach(Environment *env, bool must_write, Attachment *opened) {
  const char *file = PyBytes_AsString(env->file);
  uint32_t flags = open_flags(env, must_write);
  env->opening = true;
  env->busy++;
  PyThreadState *thread = PyEval_SaveThread();
  int code = open_file(file, flags, opened);
  /* An unshared reader could never become the writer, because its own lock would exclude that. */
  if (code == NT_BUSY && opened->writes && opened->shared && !must_write)
    code = open_file(file, NT_SHARED | NT_READ_ONLY, opened);
  PyEval_RestoreThread(thread);
  env->busy--;
  env->opening = false;
  if (code != NT_OK) return code;
  environment_detach(env);
  opened->id = ++last_id;
  env->attachment = attachment_retain(opened);
  env->role = opened->writes ? ROLE_WRITER : ROLE_READER;
  environment_measure(env);
  return NT_OK;
}

static void pause_before_retry(void) {
  PyThreadState *thread = PyEval_SaveThread();
  nanosleep(&(struct timespec){.tv_nsec = RETRY_MILLISECONDS * 1000000}, NULL);
  PyEval_RestoreThread(thread);
}

/* Attaches, or pauses if the file is busy and the deadline allows another attempt. */
static bool attach_or_pause(Environment *env, bool must_write, int64_t deadline) {
  Attachment *opened = calloc(1, sizeof *opened);
  if (!opened) return PyErr_NoMemory();
  int code = try_attach(env, must_write, opened);
  if (code == NT_OK) return true;
  bool retries = code == NT_BUSY && opened->shared && milliseconds() < deadline;
  if (retries) pause_before_retry();
  else raise_open_error(env, opened, code);
  free(opened);
  return retries;
}

/* Other threads and signal handlers run between the steps, so each step checks the environment again. */
static bool attach(Environment *env, bool must_write) {
  int64_t deadline = milliseconds() + LOCK_WAIT_MILLISECONDS;
  while (PyErr_CheckSignals() == 0) {
    if (env->closed || !env->file) return raise_error("Error", "the environment is closed");
    environment_adopt(env);
    if (must_write && env->readonly)
      return raise_error("ReadonlyError", "the environment is read-only in this process");
    if (environment_is_attached(env, must_write)) return true;
    if (!env->opening) {
      if (!attach_or_pause(env, must_write, deadline)) return false;
    } else if (!yield_to_threads()) {
      return raise_error("LockError", "the interpreter is shutting down, and another thread is opening the file");
    }
  }
  return false;
}

bool environment_is_attached(const Environment *env, bool must_write) {
  return !env->closed && env->generation == process_generation && env->attachment &&
         (env->attachment->writes || !must_write);
}

bool environment_enter(Environment *env) { return environment_is_attached(env, false) || attach(env, false); }

bool environment_enter_writer(Environment *env) { return environment_is_attached(env, true) || attach(env, true); }
