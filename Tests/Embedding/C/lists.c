#include "check.h"

extern const test basic_tests[], scan_tests[], argument_tests[], process_tests[], model_tests[], handle_tests[], compression_tests[],
    file_tests[];

const test *const test_lists[] = {basic_tests,  scan_tests,        argument_tests, process_tests, model_tests,
                                  handle_tests, compression_tests, file_tests,     NULL};
