// The entry of libFuzzer for programs that have a main of their own.
#pragma once
#include <stddef.h>
#include <stdint.h>

int LLVMFuzzerRunDriver(int *argc, char ***argv, int (*callback)(const uint8_t *data, size_t size));

// The C library's connect, under the name that the linker's --wrap gives it.
int __real_connect(int descriptor, const void *address, uint32_t size);
