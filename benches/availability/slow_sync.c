/* Delays a program's fsync and fdatasync.
 *
 * The file $SLOW_SYNC holds "LEAST MOST", in milliseconds. Removing it ends all delays, also those under way.
 * With -DPRELOAD, this is a library for LD_PRELOAD. Without, it is a launcher, `slow_sync PROGRAM ...`, for Go
 * programs, which do not call libc. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { STEP_MS = 100 };

static void delay(void) {
    const char *path = getenv("SLOW_SYNC");
    FILE *file = path ? fopen(path, "r") : NULL;
    if (!file) return;
    unsigned least = 0, most = 0, dice = 0;
    int found = fscanf(file, "%u %u", &least, &most);
    fclose(file);
    if (found != 2 || getrandom(&dice, sizeof dice, 0) < 0) return;

    unsigned left = least + dice % (most - least + 1);
    while (left > 0 && access(path, F_OK) == 0) {
        unsigned step = left < STEP_MS ? left : STEP_MS;
        usleep(1000 * step);
        left -= step;
    }
}

#ifdef PRELOAD

int fsync(int fd) {
    delay();
    return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    delay();
    return (int)syscall(SYS_fdatasync, fd);
}

#else

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>

#ifndef SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
#define SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV (1UL << 5)
#endif

_Static_assert(sizeof(void *) == sizeof(__u64), "a thread's argument must hold the id of a call");

static int listener;

/* Makes the kernel hold each sync until it is released through the returned descriptor. */
static int hold_syncs(void) {
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    /* Without the second flag, a signal of Go's scheduler would begin the delay anew. */
    unsigned long flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    return (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter);
}

static void *release_later(void *id) {
    delay();
    struct seccomp_notif_resp go_on = {.id = (__u64)id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &go_on);
    return NULL;
}

static void release_syncs_of(pid_t program) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    while (getppid() == program) {
        struct seccomp_notif call = {0};
        pthread_t thread;
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) continue;
        if (pthread_create(&thread, NULL, release_later, (void *)call.id) == 0) pthread_detach(thread);
    }
}

int main(int count, char **words) {
    if (count < 2) {
        fputs("Usage: slow_sync PROGRAM ...\n", stderr);
        return 2;
    }
    listener = hold_syncs();
    if (listener < 0) {
        perror("delaying syncs needs Linux 5.19 or later, with seccomp");
        return 1;
    }
    /* The parent becomes the program, so that the caller's signals reach it. */
    pid_t program = getpid();
    pid_t child = fork();
    if (child == 0) {
        release_syncs_of(program);
        return 0;
    }
    if (child > 0) execv(words[1], words + 1);
    perror(words[1]);
    return 1;
}

#endif
