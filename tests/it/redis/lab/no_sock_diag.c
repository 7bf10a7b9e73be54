// A system that doesn't tell who owns a socket.
#define _GNU_SOURCE
#include <errno.h>
#include <linux/netlink.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int socket(int family, int type, int protocol) {
    if (family == AF_NETLINK && protocol == NETLINK_SOCK_DIAG) {
        errno = EPROTONOSUPPORT;
        return -1;
    }
    return syscall(SYS_socket, family, type, protocol);
}
