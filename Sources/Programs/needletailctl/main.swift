// The entry point of needletailctl.

import Glibc
import NeedletailSystem

Termination.enableForInit()
exit(Program.run(Program.arguments()))
