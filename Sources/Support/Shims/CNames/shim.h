// DNS queries for other records than addresses.
#pragma once
#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>
#include <stdint.h>
#include <string.h>

/// Queries the DNS records of one type, applying the search list to a relative name. Returns the response's length, 0
/// if there are no such records, or a negative number if no server responded. If `port` is 0, it asks the system's name
/// servers. Tests pass the port of a name server on this machine.
static inline int nt_ask_for_records(
    const char *_Nonnull name, uint16_t type, uint16_t port, unsigned char *_Nonnull answer, int size) {
  struct __res_state state;
  memset(&state, 0, sizeof state);
  if (res_ninit(&state) != 0) return -1;
  if (port) {
    state.nscount = 1;
    memset(&state.nsaddr_list[0], 0, sizeof state.nsaddr_list[0]);
    state.nsaddr_list[0].sin_family = AF_INET;
    state.nsaddr_list[0].sin_port = htons(port);
    state.nsaddr_list[0].sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  }
  state.retrans = 2;
  state.retry = 2;
  int count = res_nsearch(&state, name, ns_c_in, type, answer, size);
  int why = state.res_h_errno;
  res_nclose(&state);
  if (count > size) return size;
  return count >= 0 ? count : why == HOST_NOT_FOUND || why == NO_DATA ? 0 : -1;
}
