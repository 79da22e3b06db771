// JWT signatures. An ECDSA signature is two integers of the curve's size, not ASN.1.
#pragma once
#include <openssl/bio.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>
#include <string.h>

/// PKCS #8, PKCS #1 or SEC 1.
static inline EVP_PKEY *nt_decode_private_key(const unsigned char *bytes, long count) {
  return d2i_AutoPrivateKey(NULL, &bytes, count);
}

/// PKIX, PKCS #1 or a certificate.
static inline EVP_PKEY *nt_decode_public_key(const unsigned char *bytes, long count) {
  const unsigned char *pkix = bytes, *rsa = bytes;
  EVP_PKEY *key = d2i_PUBKEY(NULL, &pkix, count);
  if (!key) key = d2i_PublicKey(EVP_PKEY_RSA, NULL, &rsa, count);
  if (key) return key;
  X509 *certificate = d2i_X509(NULL, &bytes, count);
  if (certificate) key = X509_get_pubkey(certificate);
  X509_free(certificate);
  return key;
}

/// The first key that `decode` finds in a PEM text, or NULL. As in etcd, the content determines the format, not the label.
static inline EVP_PKEY *nt_first_key(const void *text, int count, EVP_PKEY *(*decode)(const unsigned char *, long)) {
  BIO *bio = BIO_new_mem_buf(text, count);
  EVP_PKEY *key = NULL;
  char *label = NULL, *headers = NULL;
  unsigned char *bytes = NULL;
  long length = 0;
  while (bio && !key && PEM_read_bio(bio, &label, &headers, &bytes, &length)) {
    // Parameters can precede a key, and some decode as one.
    if (!strstr(label, "PARAMETERS")) key = decode(bytes, length);
    OPENSSL_free(label);
    OPENSSL_free(headers);
    OPENSSL_clear_free(bytes, (size_t)length);
  }
  BIO_free(bio);
  ERR_clear_error();
  return key;
}

static inline EVP_PKEY *nt_private_key(const void *text, int count) { return nt_first_key(text, count, nt_decode_private_key); }
static inline EVP_PKEY *nt_public_key(const void *text, int count) { return nt_first_key(text, count, nt_decode_public_key); }

static inline int nt_prepare(EVP_PKEY_CTX *context, int is_pss, int signs) {
  if (!is_pss) return 1;
  return EVP_PKEY_CTX_set_rsa_padding(context, RSA_PKCS1_PSS_PADDING) > 0 &&
         EVP_PKEY_CTX_set_rsa_pss_saltlen(context, signs ? RSA_PSS_SALTLEN_DIGEST : RSA_PSS_SALTLEN_AUTO) > 0;
}

/// The size in bytes of one of a curve's integers, or 0 for other keys.
static inline int nt_curve_size(EVP_PKEY *key) {
  return EVP_PKEY_get_base_id(key) == EVP_PKEY_EC ? (EVP_PKEY_get_bits(key) + 7) / 8 : 0;
}

/// Returns the signature's length, or 0 on failure. `digest` is NULL if the key type implies it.
static inline size_t nt_sign(
    EVP_PKEY *key, const char *digest, int is_pss, const void *data, size_t count, unsigned char *out, size_t room) {
  unsigned char made[1024];
  size_t length = sizeof made;
  EVP_PKEY_CTX *keys = NULL;
  EVP_MD_CTX *context = EVP_MD_CTX_new();
  int done = context && EVP_DigestSignInit(context, &keys, digest ? EVP_get_digestbyname(digest) : NULL, NULL, key) == 1 &&
             nt_prepare(keys, is_pss, 1) && EVP_DigestSign(context, made, &length, (const unsigned char *)data, count) == 1;
  EVP_MD_CTX_free(context);
  int size = nt_curve_size(key);
  if (done && size) {
    const unsigned char *at = made;
    ECDSA_SIG *pair = d2i_ECDSA_SIG(NULL, &at, (long)length);
    length = 2 * (size_t)size;
    done = pair && length <= room && BN_bn2binpad(ECDSA_SIG_get0_r(pair), out, size) == size &&
           BN_bn2binpad(ECDSA_SIG_get0_s(pair), out + size, size) == size;
    ECDSA_SIG_free(pair);
  } else if (done) {
    done = length <= room;
    if (done) memcpy(out, made, length);
  }
  ERR_clear_error();
  return done ? length : 0;
}

static inline int nt_verify(
    EVP_PKEY *key, const char *digest, int is_pss, const void *data, size_t count, const unsigned char *signature,
    size_t length) {
  unsigned char *packed = NULL;
  int size = nt_curve_size(key);
  if (size) {
    if (length != 2 * (size_t)size) return 0;
    ECDSA_SIG *pair = ECDSA_SIG_new();
    BIGNUM *r = BN_bin2bn(signature, size, NULL), *s = BN_bin2bn(signature + size, size, NULL);
    if (!pair || !r || !s || !ECDSA_SIG_set0(pair, r, s)) {
      BN_free(r);
      BN_free(s);
      ECDSA_SIG_free(pair);
      return 0;
    }
    int made = i2d_ECDSA_SIG(pair, &packed);
    ECDSA_SIG_free(pair);
    if (made <= 0) return 0;
    signature = packed;
    length = (size_t)made;
  }
  EVP_PKEY_CTX *keys = NULL;
  EVP_MD_CTX *context = EVP_MD_CTX_new();
  int good = context && EVP_DigestVerifyInit(context, &keys, digest ? EVP_get_digestbyname(digest) : NULL, NULL, key) == 1 &&
             nt_prepare(keys, is_pss, 0) &&
             EVP_DigestVerify(context, signature, length, (const unsigned char *)data, count) == 1;
  EVP_MD_CTX_free(context);
  OPENSSL_free(packed);
  ERR_clear_error();
  return good;
}

/// Returns the MAC's length, or 0 on failure. `out` must hold 64 bytes.
static inline unsigned int nt_hmac(
    const char *digest, const void *key, int key_count, const void *data, size_t count, unsigned char *out) {
  unsigned int length = 0;
  return HMAC(EVP_get_digestbyname(digest), key, key_count, (const unsigned char *)data, count, out, &length) ? length : 0;
}
