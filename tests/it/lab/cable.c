/* Cables with a delay, for kernels without netem: `cable MICROSECONDS A B [A B]...` passes each frame from one interface
 * of a pair to the other, that much later. Prints a line when it is ready, and ends with its standard input. */

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>

/* A frame may hold many segments. */
#define FRAME_BYTES (1 << 17)
#define BUFFER_BYTES (1 << 24)
/* Further frames are lost. */
#define MAX_HELD_BYTES (1L << 28)

struct frame {
    struct frame *next;
    long long due_ns;
    int to;
    ssize_t length;
    char bytes[];
};

static long long now_ns(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000LL + time.tv_nsec;
}

static int plug(const char *name) {
    int fd = socket(AF_PACKET, SOCK_RAW | SOCK_NONBLOCK, 0), on = 1, bytes = BUFFER_BYTES;
    struct sockaddr_ll at = {.sll_family = AF_PACKET, .sll_protocol = htons(ETH_P_ALL)};
    at.sll_ifindex = if_nametoindex(name);
    setsockopt(fd, SOL_SOCKET, SO_RCVBUFFORCE, &bytes, sizeof bytes);
    setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &bytes, sizeof bytes);
    /* With this header, frames keep what they say about checksums and segments. */
    if (!at.sll_ifindex || setsockopt(fd, SOL_PACKET, PACKET_VNET_HDR, &on, sizeof on) ||
        setsockopt(fd, SOL_PACKET, PACKET_IGNORE_OUTGOING, &on, sizeof on) ||
        bind(fd, (struct sockaddr *)&at, sizeof at)) {
        perror(name);
        exit(1);
    }
    return fd;
}

int main(int count, char **words) {
    static char arrived[FRAME_BYTES];
    long long delay_ns = atoll(words[1]) * 1000;
    int ends = count - 2;
    long held = 0;
    struct pollfd fds[ends + 1];
    struct frame *first = NULL, *last = NULL;
    for (int end = 0; end <= ends; end++)
        fds[end] = (struct pollfd){.fd = end < ends ? plug(words[end + 2]) : 0, .events = POLLIN};
    puts("ready");
    fflush(stdout);
    while (!fds[ends].revents) {
        long long wait_ns = first && first->due_ns > now_ns() ? first->due_ns - now_ns() : 0;
        struct timespec wait = {wait_ns / 1000000000, wait_ns % 1000000000};
        ppoll(fds, ends + 1, first ? &wait : NULL, NULL);
        for (int end = 0; end < ends; end++) {
            ssize_t length;
            while (fds[end].revents && (length = recv(fds[end].fd, arrived, sizeof arrived, 0)) > 0) {
                struct frame *frame = held < MAX_HELD_BYTES ? malloc(sizeof *frame + length) : NULL;
                if (!frame)
                    break;
                *frame = (struct frame){NULL, now_ns() + delay_ns, fds[end ^ 1].fd, length};
                memcpy(frame->bytes, arrived, length);
                held += length;
                *(first ? &last->next : &first) = frame;
                last = frame;
            }
        }
        while (first && first->due_ns <= now_ns()) {
            struct frame *due = first;
            send(due->to, due->bytes, due->length, 0);
            held -= due->length;
            first = due->next;
            free(due);
        }
    }
    return 0;
}
