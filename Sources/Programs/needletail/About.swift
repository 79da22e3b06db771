// The server executable: flags, the configuration file and signals. The server's logic is in the Server module and its
// dependencies. The shipping build does not optimize this module, so no loop over requests or data belongs here.
