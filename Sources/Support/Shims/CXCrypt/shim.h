// libxcrypt: password hashing.
#pragma once
#include <crypt.h>
#include <string.h>
#include <sys/random.h>

/// The size of the caller's work area for a hash. It holds secrets until it is wiped.
static const size_t nt_crypt_room = sizeof(struct crypt_data);

static inline void nt_wipe(void *memory, size_t count) { explicit_bzero(memory, count); }
