/* Preloaded into a node, it leaves all writes in the page cache: it drops syncs, O_DIRECT and O_DSYNC. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdarg.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int file) { return 0; }

int fdatasync(int file) { return 0; }

/* Rust's standard library opens files with this function. O_SYNC includes O_DSYNC. */
int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    return (int)syscall(SYS_openat, AT_FDCWD, path, flags & ~(O_DIRECT | O_SYNC), mode);
}
