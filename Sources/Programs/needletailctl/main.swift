// The entry point of needletailctl.

import Glibc
import NeedletailThreads

Termination.enableForInit()
exit(Program.run(Program.arguments()))
