/* Swift's Glibc module has an unused wrapper of hypotf, which the linker cannot discard. It would bind to the version of
 * glibc 2.35, and so exclude RHEL 9 and Amazon Linux 2023. hypotl has no such version. */
#include <math.h>

float hypotf(float x, float y) { return (float)hypotl(x, y); }
