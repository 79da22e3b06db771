// OpenSSL's libcrypto: digests and signatures.
#pragma once
#include <openssl/evp.h>
#if OPENSSL_VERSION_NUMBER < 0x30000000L
#error "Needletail needs OpenSSL 3.0 or newer (package libssl-dev)"
#endif
#include "signatures.h"
