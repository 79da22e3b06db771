/* A supervisor kills and stops a writer and its readers at random moments. The seed fixes its choices, but not the scheduler's. */
#include <sys/mman.h>
#include <sys/stat.h>

#include "children.h"
#include "generations.h"

#define LOAD(field) __atomic_load_n(&board->field, __ATOMIC_SEQ_CST)
#define STORE(field, value) __atomic_store_n(&board->field, value, __ATOMIC_SEQ_CST)
#define COUNT(field) __atomic_add_fetch(&board->field, 1, __ATOMIC_SEQ_CST)

/* Process 0 is the writer. A round ends with the death of all processes, and sometimes with the loss of the unsynced commits. */
enum { PROCESSES = 4, KILLS_PER_ROUND = 50, ROUNDS_PER_FILE = 4 };

typedef enum { OPENING, WORKING, CLOSING, PHASES, BETWEEN = PHASES } phase;

/* In memory that all processes share. */
static struct {
  phase phases[PROCESSES];
  uint64_t committed, durable; /* the last generations for which nt_commit returned */
  uint64_t commits, verified, distinct, newest_verified;
  uint64_t writer_deaths, recovered_deaths; /* the second follows the first once a new writer has reused pages */
  uint64_t survivals;                       /* snapshots that were verified again after that */
} *board;

static child children[PROCESSES];
static int stopped_for[PROCESSES], own_number;
static uint64_t state, kills, stops, kills_in[2][PHASES + 1];

static uint64_t below(uint64_t limit) { return random_below(&state, limit); }

static nt_db *open_in_phase(uint32_t flags) {
  STORE(phases[own_number], OPENING);
  nt_db *db = open_as("db", flags);
  STORE(phases[own_number], WORKING);
  return db;
}

static void close_in_phase(nt_db *db) {
  STORE(phases[own_number], CLOSING);
  OK(nt_close(db));
  STORE(phases[own_number], BETWEEN);
}

static void write_forever(void) {
  for (;;) {
    nt_db *db = open_in_phase(WRITER);
    CHECK(verify_latest(db) >= LOAD(committed));
    for (uint64_t i = 0, count = 1 + below(30); i < count; i++) {
      int is_durable = below(8) == 0;
      uint64_t generation = commit_generation(db, is_durable ? 0 : NT_NO_SYNC, below(4) ? SOME_TREES : ALL_TREES);
      STORE(committed, generation);
      if (is_durable) STORE(durable, generation);
      if (i == 3) STORE(recovered_deaths, LOAD(writer_deaths));
      COUNT(commits);
    }
    close_in_phase(db);
    STORE(durable, LOAD(committed));
  }
}

static snapshot pin_and_count(nt_db *db) {
  uint64_t committed = LOAD(committed);
  snapshot latest = pin(db);
  CHECK(latest.generation >= committed);
  COUNT(verified);
  uint64_t newest = LOAD(newest_verified);
  if (latest.generation > newest && __sync_bool_compare_and_swap(&board->newest_verified, newest, latest.generation)) COUNT(distinct);
  return latest;
}

static void hold_across_writer_deaths(nt_db *db) {
  snapshot held = pin_and_count(db);
  for (uint64_t target = LOAD(writer_deaths) + 1 + below(2); LOAD(recovered_deaths) < target; usleep(500)) {
    nt_abort(pin_and_count(db).txn);
    CHECK(verify(held.txn) == held.generation);
  }
  release(held);
  COUNT(survivals);
}

static void read_forever(void) {
  for (;;) {
    nt_db *db = open_in_phase(READER);
    if (own_number == 1 && below(2)) hold_across_writer_deaths(db);
    for (uint64_t count = 1 + below(8); count > 0; count--) {
      snapshot latest = pin_and_count(db);
      usleep(below(500));
      release(latest);
    }
    close_in_phase(db);
  }
}

static void start(int number) {
  STORE(phases[number], BETWEEN);
  own_number = number;
  below(2); /* the child continues from the supervisor's state */
  children[number] = spawn(number == 0 ? write_forever : read_forever);
}

static void kill_and_count(int number) {
  kill_child(children[number]);
  stopped_for[number] = 0;
  kills++;
  kills_in[number > 0][LOAD(phases[number])]++;
  if (number == 0) COUNT(writer_deaths);
}

/* Continues the stopped processes whose time is up. */
static void pass_turns(int turns) {
  for (int number = 0; number < PROCESSES; number++) {
    if (stopped_for[number] > 0 && (stopped_for[number] -= turns) <= 0) CHECK(kill(children[number].pid, SIGCONT) == 0);
  }
}

/* Waits briefly for a phase, because a reader's opens and closes are too short to hit often by chance. */
static void aim(int number, phase phase) {
  for (int i = 0; i < 100 && LOAD(phases[number]) != phase; i++) usleep(20);
}

static void take_turn(void) {
  int number = below(3) == 0 ? 0 : 1 + below(PROCESSES - 1);
  usleep(below(3000));
  aim(number, below(PHASES));
  pass_turns(1);
  if (below(3) == 0) {
    CHECK(kill(children[number].pid, SIGSTOP) == 0);
    stopped_for[number] = 1 + below(3);
    stops++;
  } else {
    kill_and_count(number);
    start(number);
  }
}

/* On a slow machine the supervisor waits for the others, so that the kills do not hit idle processes. */
static void await_progress(void) {
  for (int i = 0; LOAD(distinct) < kills || LOAD(survivals) < kills / 100; i++) {
    if (i == 60000) fail(__FILE__, __LINE__, "the readers verified too little", "");
    pass_turns(3);
    for (int number = 0; number < PROCESSES; number++) CHECK(waitpid(children[number].pid, NULL, WNOHANG) == 0);
    if (i % 100 == 99 && LOAD(distinct) >= kills) {
      kill_and_count(0);
      start(0);
    }
    usleep(1000);
  }
}

static void run_round(void) {
  for (int number = 0; number < PROCESSES; number++) start(number);
  for (uint64_t end = kills + KILLS_PER_ROUND - PROCESSES; kills < end; await_progress()) take_turn();
  for (int number = 0; number < PROCESSES; number++) kill_and_count(number);
  if (below(2)) {
    lose_unsynced_commits("db");
    STORE(committed, LOAD(durable));
  }
  nt_db *db = open_as("db", below(2) ? NT_IMMUTABLE : 0);
  CHECK(verify_latest(db) >= LOAD(committed));
  OK(nt_close(db));
}

static void report(long largest) {
  typedef unsigned long long number;
  printf("  %llu kills, %llu stops, %llu commits, largest file %ld MiB\n", (number)kills, (number)stops, (number)LOAD(commits), largest >> 20);
  printf("  readers verified %llu snapshots of at least %llu generations, and held %llu across a writer's death\n",
         (number)LOAD(verified), (number)LOAD(distinct), (number)LOAD(survivals));
  for (int role = 0; role < 2; role++) {
    const uint64_t *in = kills_in[role];
    printf("  %s killed in nt_open: %llu, at work: %llu, in nt_close: %llu, in between: %llu\n", role ? "readers" : "writers",
           (number)in[OPENING], (number)in[WORKING], (number)in[CLOSING], (number)in[BETWEEN]);
  }
}

static void storm(void) {
  const char *setting = getenv("NEEDLETAIL_KILLS");
  uint64_t target = setting ? strtoull(setting, NULL, 10) : 300;
  board = mmap(NULL, sizeof *board, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  CHECK(board != MAP_FAILED && target > 0);
  state = seed;
  long largest = 0;
  for (int round = 0; kills < target; round++) {
    alarm(DEADLOCK_SECONDS);
    if (round % ROUNDS_PER_FILE == 0) {
      STORE(durable, create_file("db"));
      STORE(committed, LOAD(durable));
      STORE(newest_verified, 0);
    }
    run_round();
    struct stat file;
    CHECK(stat("db", &file) == 0);
    if (file.st_size > largest) largest = file.st_size;
  }
  report(largest);
}

const test storm_tests[] = {TEST(storm), {0}};
