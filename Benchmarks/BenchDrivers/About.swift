// Everything that needletail-bench times: the drivers of engines and servers, their loops, the records, and the
// probes of the machine. They are in one module, so that the loops inline what they call.
