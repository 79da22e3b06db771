// OpenSSL's libssl, and wrappers for what Swift cannot express. A connection reads and writes memory buffers, and the
// transport owns the sockets.
#pragma once
#include <arpa/inet.h>
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>
#if OPENSSL_VERSION_NUMBER < 0x30000000L
#error "Needletail needs OpenSSL 3.0 or newer (package libssl-dev)"
#endif
#include "chains.h"

/// Encrypted bytes: unread input, and output to be sent.
typedef struct nt_tls_io {
  const unsigned char *in;
  size_t in_count;
  /// Output in a buffer that the caller has lent.
  unsigned char *lent;
  size_t lent_count, lent_capacity;
  /// Output in a buffer that this struct owns.
  unsigned char *own;
  size_t own_count, own_capacity;
} nt_tls_io;

/// Bounds the output buffer that a connection owns. Handshake messages are far smaller.
#define NT_TLS_OWN_MAX ((size_t)1 << 20)

static inline int nt_tls_read(BIO *bio, char *to, int count) {
  nt_tls_io *io = (nt_tls_io *)BIO_get_data(bio);
  BIO_clear_retry_flags(bio);
  if (count <= 0) return 0;
  if (io->in_count == 0) {
    BIO_set_retry_read(bio);
    return -1;
  }
  size_t taken = io->in_count < (size_t)count ? io->in_count : (size_t)count;
  memcpy(to, io->in, taken);
  io->in += taken;
  io->in_count -= taken;
  return (int)taken;
}

static inline int nt_tls_write(BIO *bio, const char *from, int count) {
  nt_tls_io *io = (nt_tls_io *)BIO_get_data(bio);
  BIO_clear_retry_flags(bio);
  if (count <= 0) return 0;
  // Short records (RFC 6066) can overflow the lent buffer. The rest then goes to `own`, in order.
  if (io->lent && io->own_count == 0 && io->lent_capacity - io->lent_count >= (size_t)count) {
    memcpy(io->lent + io->lent_count, from, (size_t)count);
    io->lent_count += (size_t)count;
    return count;
  }
  size_t needed = io->own_count + (size_t)count;
  if (needed > NT_TLS_OWN_MAX) return -1;
  if (needed > io->own_capacity) {
    size_t wanted = io->own_capacity ? io->own_capacity : 2048;
    while (wanted < needed) wanted *= 2;
    unsigned char *grown = (unsigned char *)realloc(io->own, wanted);
    if (!grown) return -1;
    io->own = grown;
    io->own_capacity = wanted;
  }
  memcpy(io->own + io->own_count, from, (size_t)count);
  io->own_count += (size_t)count;
  return count;
}

static inline long nt_tls_control(BIO *bio, int what, long number, void *pointer) {
  (void)bio, (void)number, (void)pointer;
  return what == BIO_CTRL_FLUSH;
}

/// Creates the BIO method for `nt_tls_io`. Call it once for the whole process.
static inline BIO_METHOD *nt_tls_method(void) {
  BIO_METHOD *method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "memory of a connection");
  if (!method) return NULL;
  BIO_meth_set_read(method, nt_tls_read);
  BIO_meth_set_write(method, nt_tls_write);
  BIO_meth_set_ctrl(method, nt_tls_control);
  return method;
}

/// Makes the connection read from and write to `io`. Returns false if allocation fails.
static inline int nt_tls_attach(SSL *ssl, BIO_METHOD *method, nt_tls_io *io) {
  BIO *bio = method ? BIO_new(method) : NULL;
  if (!bio) return 0;
  BIO_set_data(bio, io);
  BIO_set_init(bio, 1);
  SSL_set_bio(ssl, bio, bio);
  return 1;
}

// MARK: Contexts

static inline int nt_tls_no_password(char *room, int size, int is_writing, void *argument) {
  (void)room, (void)size, (void)is_writing, (void)argument;
  return -1;
}

/// Creates a context with the settings that all connections share.
static inline SSL_CTX *nt_tls_context(int is_server) {
  SSL_CTX *context = SSL_CTX_new(is_server ? TLS_server_method() : TLS_client_method());
  if (!context) return NULL;
  // An idle connection releases its buffers. Responses may move to another buffer between two writes.
  SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_options(
      context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE |
                   SSL_OP_PRIORITIZE_CHACHA | SSL_OP_IGNORE_UNEXPECTED_EOF);
  SSL_CTX_set_read_ahead(context, 1);
  SSL_CTX_set_security_level(context, 2);
  SSL_CTX_set_max_cert_list(context, 32 << 10);
  // Sessions resume from tickets only, so the server stores none.
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(context, 1);
  X509_STORE_set_check_issued(SSL_CTX_get_cert_store(context), nt_tls_is_issuer);
  SSL_CTX_set_default_passwd_cb(context, nt_tls_no_password);
  if (SSL_CTX_set1_groups_list(context, "X25519:P-256:P-384:P-521") != 1) {
    SSL_CTX_free(context);
    return NULL;
  }
  return context;
}

/// 0 is no limit.
static inline int nt_tls_set_versions(SSL_CTX *context, int min, int max) {
  return SSL_CTX_set_min_proto_version(context, min) == 1 && SSL_CTX_set_max_proto_version(context, max) == 1;
}

/// The context keeps the certificate.
static inline int nt_tls_add_issuer(SSL_CTX *context, X509 *certificate) {
  return SSL_CTX_add1_chain_cert(context, certificate) == 1;
}

static inline BIO *nt_tls_memory(const void *bytes, int count) { return BIO_new_mem_buf(bytes, count); }

/// The next private key. As in Go, any label that ends in PRIVATE KEY is accepted, and the content determines the format.
static inline EVP_PKEY *nt_tls_read_key(BIO *bio) {
  static const char suffix[] = "PRIVATE KEY";
  EVP_PKEY *key = NULL;
  char *label = NULL, *headers = NULL;
  unsigned char *bytes = NULL;
  long count = 0;
  while (!key && PEM_read_bio(bio, &label, &headers, &bytes, &count)) {
    const unsigned char *at = bytes;
    const char *found = strstr(label, suffix);
    if (found && !strcmp(found, suffix)) key = d2i_AutoPrivateKey(NULL, &at, count);
    OPENSSL_free(label);
    OPENSSL_free(headers);
    OPENSSL_clear_free(bytes, (size_t)count);
  }
  return key;
}

static inline X509 *nt_tls_read_certificate(BIO *bio) { return PEM_read_bio_X509(bio, NULL, nt_tls_no_password, NULL); }
static inline X509_CRL *nt_tls_read_list(BIO *bio) { return PEM_read_bio_X509_CRL(bio, NULL, nt_tls_no_password, NULL); }
static inline X509_CRL *nt_tls_read_plain_list(BIO *bio) { return d2i_X509_CRL_bio(bio, NULL); }

/// Whether the last error only reports that no further PEM block exists. Clears the error queue.
static inline int nt_tls_was_end(void) {
  unsigned long code = ERR_peek_last_error();
  int is_end = ERR_GET_LIB(code) == ERR_LIB_PEM && ERR_GET_REASON(code) == PEM_R_NO_START_LINE;
  ERR_clear_error();
  return is_end;
}

// MARK: Connections

static inline int nt_tls_set_server_name(SSL *ssl, const char *name) { return SSL_set_tlsext_host_name(ssl, name) == 1; }

/// The connection whose chain is being verified.
static inline SSL *nt_tls_judged(X509_STORE_CTX *chain) {
  return (SSL *)X509_STORE_CTX_get_ex_data(chain, SSL_get_ex_data_X509_STORE_CTX_idx());
}

/// Certificates that the peer sent, its own among them.
static inline int nt_tls_sent_count(X509_STORE_CTX *chain) {
  int count = sk_X509_num(X509_STORE_CTX_get0_untrusted(chain));
  return count < 0 ? 0 : count;
}
static inline X509 *nt_tls_sent(X509_STORE_CTX *chain, int at) {
  return sk_X509_value(X509_STORE_CTX_get0_untrusted(chain), at);
}

/// Writes the certificate's subject alternative names, as many as fit. Each is '@' for an address or '=' for a name,
/// its text, and a zero byte. Returns the total length.
static inline int nt_tls_hosts(const X509 *certificate, char *text, int size) {
  GENERAL_NAMES *names = (GENERAL_NAMES *)X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
  int length = 0;
  for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
    const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
    if (name->type != GEN_DNS && name->type != GEN_IPADD) continue;
    const unsigned char *bytes = ASN1_STRING_get0_data(name->d.ia5);
    int count = ASN1_STRING_length(name->d.ia5);
    char address[INET6_ADDRSTRLEN];
    if (name->type == GEN_IPADD) {
      if (count != 4 && count != 16) continue;
      if (!inet_ntop(count == 4 ? AF_INET : AF_INET6, bytes, address, sizeof address)) continue;
      bytes = (const unsigned char *)address;
      count = (int)strlen(address);
    }
    if (count <= 0 || length + count + 2 > size || memchr(bytes, 0, (size_t)count)) continue;
    text[length] = name->type == GEN_IPADD ? '@' : '=';
    memcpy(text + length + 1, bytes, (size_t)count);
    length += count + 2;
    text[length - 1] = 0;
  }
  GENERAL_NAMES_free(names);
  return length;
}

static inline int nt_tls_revoked_count(X509_CRL *list) {
  int count = sk_X509_REVOKED_num(X509_CRL_get_REVOKED(list));
  return count < 0 ? 0 : count;
}
static inline const ASN1_INTEGER *nt_tls_revoked(X509_CRL *list, int at) {
  return X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(X509_CRL_get_REVOKED(list), at));
}

/// The seconds from now until `time`, or 0 if it cannot be parsed.
static inline long nt_tls_seconds_until(const ASN1_TIME *time) {
  int days = 0, seconds = 0;
  if (!time || ASN1_TIME_diff(&days, &seconds, NULL, time) != 1) return 0;
  return (long)days * 86400 + seconds;
}

// MARK: Self-signed certificates

static inline int nt_tls_add_extension(X509 *certificate, int kind, const char *value) {
  X509V3_CTX context;
  X509V3_set_ctx_nodb(&context);
  X509V3_set_ctx(&context, certificate, certificate, NULL, NULL, 0);
  X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, kind, value);
  if (!extension) return 0;
  int is_added = X509_add_ext(certificate, extension, -1);
  X509_EXTENSION_free(extension);
  return is_added;
}

/// An address or a name.
static inline int nt_tls_add_host(GENERAL_NAMES *names, const char *host) {
  GENERAL_NAME *name = GENERAL_NAME_new();
  if (!name) return 0;
  ASN1_OCTET_STRING *address = a2i_IPADDRESS(host);
  if (address) {
    GENERAL_NAME_set0_value(name, GEN_IPADD, address);
  } else {
    ASN1_IA5STRING *text = ASN1_IA5STRING_new();
    if (!text || !ASN1_STRING_set(text, host, -1)) {
      ASN1_IA5STRING_free(text);
      GENERAL_NAME_free(name);
      return 0;
    }
    GENERAL_NAME_set0_value(name, GEN_DNS, text);
  }
  if (sk_GENERAL_NAME_push(names, name) > 0) return 1;
  GENERAL_NAME_free(name);
  return 0;
}

static inline int nt_tls_fill(X509 *certificate, EVP_PKEY *key, GENERAL_NAMES *names, long seconds, const char *uses) {
  unsigned char serial[16];
  if (RAND_bytes(serial, sizeof serial) != 1) return 0;
  // Makes the serial number positive and of full length.
  serial[0] = (serial[0] & 0x7f) | 0x40;
  BIGNUM *number = BN_bin2bn(serial, sizeof serial, NULL);
  int has_serial = number && BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate)) != NULL;
  BN_free(number);
  X509_NAME *subject = X509_get_subject_name(certificate);
  return has_serial && X509_set_version(certificate, 2) &&
         X509_NAME_add_entry_by_txt(subject, "O", MBSTRING_UTF8, (const unsigned char *)"needletail", -1, -1, 0) &&
         X509_set_issuer_name(certificate, subject) && X509_gmtime_adj(X509_getm_notBefore(certificate), 0) &&
         X509_gmtime_adj(X509_getm_notAfter(certificate), seconds) && X509_set_pubkey(certificate, key) &&
         nt_tls_add_extension(certificate, NID_basic_constraints, "critical,CA:TRUE") &&
         nt_tls_add_extension(certificate, NID_key_usage, "critical,digitalSignature,keyEncipherment,keyCertSign") &&
         nt_tls_add_extension(certificate, NID_ext_key_usage, uses) &&
         X509_add1_ext_i2d(certificate, NID_subject_alt_name, names, 0, 0) == 1 &&
         X509_sign(certificate, key, EVP_sha256()) > 0;
}

/// Creates a self-signed certificate for the hosts, and writes it and its key as PEM. Returns false on failure.
static inline int nt_tls_make_certificate(
    const char *const *hosts, int count, long seconds, int is_client_too, BIO *certificate_text, BIO *key_text) {
  EVP_PKEY *key = EVP_EC_gen("P-256");
  X509 *certificate = X509_new();
  GENERAL_NAMES *names = sk_GENERAL_NAME_new_null();
  int is_made = key && certificate && names;
  for (int i = 0; i < count && is_made; i++) is_made = nt_tls_add_host(names, hosts[i]);
  is_made = is_made &&
            nt_tls_fill(certificate, key, names, seconds, is_client_too ? "serverAuth,clientAuth" : "serverAuth") &&
            PEM_write_bio_X509(certificate_text, certificate) &&
            PEM_write_bio_PrivateKey(key_text, key, NULL, NULL, 0, NULL, NULL);
  sk_GENERAL_NAME_pop_free(names, GENERAL_NAME_free);
  X509_free(certificate);
  EVP_PKEY_free(key);
  ERR_clear_error();
  return is_made;
}

static inline long nt_tls_text(BIO *bio, char **text) { return BIO_get_mem_data(bio, text); }
