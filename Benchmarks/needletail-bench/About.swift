// The benchmark's commands, matrices and the order of its measurements. The shipping build does not optimize this
// module, so nothing that is timed belongs here.
