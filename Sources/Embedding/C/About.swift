// The C API: handles, argument checks and error codes over the engine. include/needletail.h documents the functions.
// The module has no storage logic of its own, and no argument may make it trap.
