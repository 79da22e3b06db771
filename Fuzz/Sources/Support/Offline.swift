// Inputs name hosts and sockets: a new member's peer URL, or the domain of --discovery-srv. A fuzzer must not contact
// them, so Fuzz/build has the linker route these calls here.

import CFuzzer
import Glibc

/// Reaches only the socket that `fuzz-client` listens on.
@_cdecl("__wrap_connect")
func connectLocally(_ descriptor: Int32, _ address: UnsafeRawPointer, _ size: socklen_t) -> Int32 {
  let bytes = UnsafeRawBufferPointer(start: address, count: Int(size))
  let path = bytes.dropFirst(MemoryLayout<sa_family_t>.size).prefix { $0 != 0 }
  guard address.loadUnaligned(as: sa_family_t.self) == AF_UNIX, path.elementsEqual(OddServer.path.utf8) else {
    errno = ECONNREFUSED
    return -1
  }
  return __real_connect(descriptor, address, size)
}

@_cdecl("__wrap_getaddrinfo")
func failAddressLookup() -> Int32 { EAI_NONAME }

@_cdecl("__wrap_getnameinfo")
func failNameLookup() -> Int32 { EAI_NONAME }

/// Every query for SRV records begins with this call. glibc's header renames `res_ninit`.
@_cdecl("__wrap___res_ninit")
func failResolverSetup() -> Int32 { -1 }
