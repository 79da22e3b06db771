/* Which opens of a shared file succeed, and what they see. */
#include <sys/stat.h>

#include "children.h"
#include "generations.h"

enum { NOBODY = 65534 };

#define IS_BUSY(path, flags) GIVES(NT_BUSY, try_open(path, flags, &(nt_db *){0}))

static void open_beside_a_writer(void) {
  IS_BUSY("db", WRITER);
  IS_BUSY("db", 0);
  IS_BUSY("db", NT_IMMUTABLE);
  nt_db *reader = open_as("db", NT_READ_ONLY);
  verify_latest(reader);
  GIVES(NT_NOT_WRITABLE, nt_begin(reader, NT_WRITE, &(nt_txn *){0}));
  OK(nt_close(reader));
}

static void second_writer(void) {
  create_file("db");
  nt_db *writer = open_as("db", WRITER), *reader = open_as("db", READER);
  open_beside_a_writer();
  /* Closing descriptors in the writer's process must not have released its locks. */
  finish(spawn(open_beside_a_writer));
  uint64_t last = overwrite(writer);
  OK(nt_close(writer));
  IS_BUSY("db", 0);
  CHECK(verify_latest(reader) == last);
  OK(nt_close(reader));
  CHECK(verify_latest(open_db("db")) == last);
}

static void unshared_opens_exclude_sharing(void) {
  create_file("db");
  nt_db *db = open_db("db");
  IS_BUSY("db", WRITER);
  IS_BUSY("db", READER);
  OK(nt_close(db));
  db = open_as("db", NT_READ_ONLY);
  IS_BUSY("db", WRITER);
  OK(nt_close(db));
}

static void reader_opens_first(void) {
  uint64_t first = create_file("db");
  nt_db *reader = open_as("db", READER);
  snapshot held = pin(reader);
  CHECK(held.generation == first);
  nt_db *writer = open_as("db", WRITER);
  for (int i = 0; i < 3; i++) {
    uint64_t last = overwrite(writer);
    CHECK(verify_latest(reader) == last);
  }
  release(held);
}

static void immutable(void) {
  create_file("db");
  nt_db *db = open_as("db", NT_IMMUTABLE);
  CHECK(access("db-shm", F_OK) != 0);
  IS_BUSY("db", WRITER);
  OK(nt_close(db));
  nt_db *reader = open_as("db", READER);
  IS_BUSY("db", 0);
  crash_a_writer();
  /* The participant finds the dead writer's last commit in shared memory, and the immutable open finds it in the file. */
  db = open_as("db", NT_IMMUTABLE);
  CHECK(verify_latest(db) == verify_latest(reader));
  OK(nt_close(db));
  lose_unsynced_commits("db");
  db = open_as("db", NT_IMMUTABLE);
  CHECK(verify_latest(db) < verify_latest(reader));
  IS_BUSY("db", WRITER);
  OK(nt_close(db));
  OK(nt_close(open_as("db", WRITER)));
}

static void replacement(void) {
  create_file("db");
  nt_db *old_writer = open_as("db", WRITER), *old_reader = open_as("db", READER);
  overwrite(old_writer);
  snapshot held = pin(old_reader);
  uint64_t replacing = create_file("new");
  CHECK(rename("new", "db") == 0);
  nt_db *reader = open_as("db", READER), *writer = open_as("db", WRITER);
  CHECK(verify_latest(reader) == replacing);
  GIVES(NT_REPLACED, nt_begin(old_reader, 0, &(nt_txn *){0}));
  GIVES(NT_REPLACED, nt_begin(old_writer, 0, &(nt_txn *){0}));
  GIVES(NT_REPLACED, nt_begin(old_writer, NT_WRITE, &(nt_txn *){0}));
  overwrite(writer);
  OK(nt_close(old_writer));
  release(held);
  OK(nt_close(old_reader));
  uint64_t last = overwrite(writer);
  CHECK(verify_latest(reader) == last && verify_latest(open_as("db", READER)) == last);
}

static void deleted_shm(void) {
  create_file("db");
  nt_db *writer = open_as("db", WRITER), *reader = open_as("db", READER);
  overwrite(writer);
  snapshot held = pin(reader);
  CHECK(unlink("db-shm") == 0);
  IS_BUSY("db", READER);
  IS_BUSY("db", NT_READ_ONLY);
  uint64_t last = overwrite(writer);
  CHECK(verify_latest(reader) == last);
  OK(nt_close(writer));
  /* This writer could not see the pin. */
  IS_BUSY("db", WRITER);
  release(held);
  OK(nt_close(reader));
  CHECK(verify_latest(open_as("db", WRITER)) == last && verify_latest(open_as("db", READER)) == last);
}

static void links(void) {
  create_file("db");
  CHECK(link("db", "hard") == 0 && symlink("db", "symbolic") == 0);
  nt_db *writer = open_as("db", WRITER), *reader = open_as("symbolic", READER);
  uint64_t last = overwrite(writer);
  CHECK(verify_latest(reader) == last && access("symbolic-shm", F_OK) != 0);
  IS_BUSY("hard", READER);
  OK(nt_close(writer));
  IS_BUSY("hard", WRITER);
  OK(nt_close(reader));
  writer = open_as("hard", WRITER);
  last = overwrite(writer);
  OK(nt_close(writer));
  /* db-shm now describes an earlier state. */
  CHECK(verify_latest(open_as("db", READER)) == last);
}

static void shm_has_the_files_owner_and_mode(void) {
  struct stat file, shm;
  create_file("db");
  CHECK(chmod("db", 0660) == 0);
  if (geteuid() == 0 && chown("db", NOBODY, NOBODY) != 0) skip("cannot change a file's owner");
  umask(077);
  OK(nt_close(open_as("db", READER)));
  CHECK(stat("db", &file) == 0 && stat("db-shm", &shm) == 0);
  CHECK(shm.st_mode == file.st_mode && shm.st_uid == file.st_uid && shm.st_gid == file.st_gid);
}

/* Root may write to any file. */
static int drop_root(void) { return geteuid() != 0 || setuid(NOBODY) == 0; }

static void probe_other_user(void) {
  char *path = realpath("db", NULL);
  _exit(!(path && drop_root() && access(path, R_OK) == 0));
}

static void fail_without_access(void) {
  CHECK(drop_root());
  IS_BUSY("db", READER);
}

static void read_without_access(void) {
  CHECK(drop_root());
  snapshot held = pin(open_as("db", READER));
  pause_for_parent();
  release(held);
}

static void no_write_access_to_shm(void) {
  create_file("db");
  CHECK(chmod(".", 0711) == 0 && chmod("db", 0644) == 0);
  if (next_status(spawn(probe_other_user).pid) != 0) skip("cannot read the directory as another user");
  nt_db *writer = open_as("db", WRITER);
  overwrite(writer);
  CHECK(chmod("db-shm", 0444) == 0);
  finish(spawn(fail_without_access));
  OK(nt_close(writer));
  child reader = await_pause(spawn(read_without_access));
  CHECK(chmod("db-shm", 0644) == 0);
  IS_BUSY("db", WRITER);
  finish(reader);
  OK(nt_close(open_as("db", WRITER)));
}

const test open_tests[] = {TEST(second_writer),
                           TEST(unshared_opens_exclude_sharing),
                           TEST(reader_opens_first),
                           TEST(immutable),
                           TEST(replacement),
                           TEST(deleted_shm),
                           TEST(links),
                           TEST(shm_has_the_files_owner_and_mode),
                           TEST(no_write_access_to_shm),
                           {0}};
