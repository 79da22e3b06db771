// Certificate chain verification. OpenSSL does the work; issuers and key usages follow Go's crypto/x509, as in etcd.
#pragma once
#include <openssl/err.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

/// Limits the work that a peer can cause by sending many certificates with one subject.
#define NT_TLS_ISSUER_CHECKS_MAX 100

/// Selects a candidate for the chain, which OpenSSL then verifies in full. The authority key identifier is only a hint: a
/// reissued CA has another serial number and maybe another identifier, and two CAs may share a subject.
static inline int nt_tls_is_issuer(X509_STORE_CTX *chain, X509 *certificate, X509 *issuer) {
  int *checks_left = (int *)X509_STORE_CTX_get_app_data(chain);
  int is_likely = X509_check_issued(issuer, certificate) == X509_V_OK;
  // `checks_left` is NULL when OpenSSL builds the local certificate's chain. OpenSSL's usual test suffices there.
  if (!checks_left) return is_likely;
  if (is_likely && X509_get0_authority_key_id(certificate) && X509_get0_subject_key_id(issuer)) return 1;
  if (X509_NAME_cmp(X509_get_issuer_name(certificate), X509_get_subject_name(issuer)) != 0) return 0;
  if (*checks_left == 0) return 0;
  --*checks_left;
  ERR_set_mark();
  EVP_PKEY *key = X509_get0_pubkey(issuer);
  int is_signed = key && X509_verify(certificate, key) == 1;
  ERR_pop_to_mark();
  return is_signed;
}

/// The error for one certificate of a verified chain, or X509_V_OK. `usage` is XKU_SSL_CLIENT or XKU_SSL_SERVER.
static inline int nt_tls_check_usage(X509 *certificate, int is_issuer, uint32_t usage) {
  // OpenSSL lets keyUsage or nsCertType make a root a CA. Go requires basicConstraints from version 3 on.
  int is_ca = (X509_get_extension_flags(certificate) & EXFLAG_CA) || X509_get_version(certificate) < X509_VERSION_3;
  if (is_issuer && !is_ca) return X509_V_ERR_INVALID_CA;
  // Without the extension, all bits are set.
  return X509_get_extended_key_usage(certificate) & (usage | XKU_ANYEKU) ? X509_V_OK : X509_V_ERR_INVALID_PURPOSE;
}

/// Verifies a client's or a server's chain, but not its host name. On failure, returns 0 and sets the chain's error.
static inline int nt_tls_verify_chain(X509_STORE_CTX *chain, int is_client) {
  // Disable OpenSSL's purpose check, which also tests the leaf's keyUsage and nsCertType, and rejects
  // anyExtendedKeyUsage. `nt_tls_check_usage` replaces it.
  X509_VERIFY_PARAM_set_purpose(X509_STORE_CTX_get0_param(chain), X509_PURPOSE_ANY);
  int checks_left = NT_TLS_ISSUER_CHECKS_MAX;
  X509_STORE_CTX_set_app_data(chain, &checks_left);
  int is_verified = X509_verify_cert(chain) == 1;
  X509_STORE_CTX_set_app_data(chain, NULL);
  if (!is_verified) return 0;
  STACK_OF(X509) *certificates = X509_STORE_CTX_get0_chain(chain);
  for (int i = 0; i < sk_X509_num(certificates); i++) {
    int error = nt_tls_check_usage(sk_X509_value(certificates, i), i > 0, is_client ? XKU_SSL_CLIENT : XKU_SSL_SERVER);
    if (error == X509_V_OK) continue;
    X509_STORE_CTX_set_error(chain, error);
    return 0;
  }
  return 1;
}
