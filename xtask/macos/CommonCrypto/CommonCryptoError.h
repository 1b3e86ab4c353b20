// mimalloc includes this header of Apple's SDK, which zig lacks.
#pragma once
enum { kCCSuccess = 0 };
