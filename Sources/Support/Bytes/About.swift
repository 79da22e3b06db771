// The buffer in which responses and requests are built, and the splitting of long output into frames. This module knows
// no messages, storage or sockets: storage fills the buffer, and the transport sends it.
