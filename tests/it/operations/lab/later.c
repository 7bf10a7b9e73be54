// Preloaded into a node: its date is two hours ahead while the file that LATER names exists.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, now), error = errno;
    if (clock == CLOCK_REALTIME && access(getenv("LATER"), F_OK) == 0) now->tv_sec += 2 * 60 * 60;
    errno = error;
    return result;
}
