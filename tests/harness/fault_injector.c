/* Loaded into a node under test (LD_PRELOAD): its disk and its wall clock fail as a small file says, which
 * the test writes while the node runs. Everything else is the system's own. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* As tests/harness/fault_injector.rs writes it. */
struct faults {
    volatile int64_t wall_seconds;
    volatile int32_t is_full;
    volatile int32_t refuses_sync;
    volatile int32_t hangs;
};

static struct faults none;
static struct faults *faults = &none;

/* The node kills itself before its write or sync of this number, unless that is zero. */
static long killed_at;
static _Atomic long operations;

__attribute__((constructor)) static void open_faults(void)
{
    const char *number = getenv("NODE_KILLED_AT");
    killed_at = number ? atol(number) : 0;
    const char *path = getenv("NODE_FAULTS");
    int file = path ? open(path, O_RDONLY) : -1;
    if (file < 0)
        return;
    void *seen = mmap(NULL, sizeof(struct faults), PROT_READ, MAP_SHARED, file, 0);
    if (seen != MAP_FAILED)
        faults = seen;
    close(file);
}

static int fails(int file, int how, int error)
{
    struct stat found;
    if (!(how || killed_at || faults->hangs) || fstat(file, &found) != 0)
        return 0;
    if (!(S_ISREG(found.st_mode) || S_ISDIR(found.st_mode)))
        return 0;
    if (++operations == killed_at)
        raise(SIGKILL);
    while (faults->hangs)
        usleep(10000);
    errno = error;
    return how;
}

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

/* After a reboot, the boot ID is in a file beside that of the faults. */
int open64(const char *path, int flags, ...)
{
    char boot[4096];
    va_list rest;
    va_start(rest, flags);
    int mode = va_arg(rest, int);
    va_end(rest);
    if (faults != &none && strcmp(path, "/proc/sys/kernel/random/boot_id") == 0) {
        snprintf(boot, sizeof boot, "%s.boot", getenv("NODE_FAULTS"));
        if (access(boot, R_OK) == 0)
            path = boot;
    }
    return REAL(open64)(path, flags, mode);
}

ssize_t write(int file, const void *bytes, size_t count)
{
    return fails(file, faults->is_full, ENOSPC) ? -1 : REAL(write)(file, bytes, count);
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t at)
{
    return fails(file, faults->is_full, ENOSPC) ? -1 : REAL(pwrite64)(file, bytes, count, at);
}

int ftruncate64(int file, off64_t length)
{
    return fails(file, faults->is_full, ENOSPC) ? -1 : REAL(ftruncate64)(file, length);
}

int fsync(int file)
{
    return fails(file, faults->refuses_sync, EIO) ? -1 : REAL(fsync)(file);
}

int fdatasync(int file)
{
    return fails(file, faults->refuses_sync, EIO) ? -1 : REAL(fdatasync)(file);
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    static __typeof__(&clock_gettime) real;
    if (!real)
        real = REAL(clock_gettime);
    int told = real(clock, now);
    if (told == 0 && clock == CLOCK_REALTIME)
        now->tv_sec += faults->wall_seconds;
    return told;
}
