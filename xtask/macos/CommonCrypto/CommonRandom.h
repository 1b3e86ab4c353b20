// mimalloc includes this header of Apple's SDK, which zig lacks. libSystem has the function.
#include <stddef.h>
int CCRandomGenerateBytes(void *bytes, size_t count);
