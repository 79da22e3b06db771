// The Swift client library, with an async and a blocking API. It links no server code: it shares only basic modules,
// such as messages and threads, with the server.
