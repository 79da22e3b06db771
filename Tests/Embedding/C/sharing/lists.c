#include "../check.h"

extern const test open_tests[], pin_tests[], reader_step_tests[], writer_step_tests[], storm_tests[], commit_tests[];

const test *const test_lists[] = {open_tests, pin_tests, reader_step_tests, writer_step_tests, storm_tests, commit_tests, NULL};
