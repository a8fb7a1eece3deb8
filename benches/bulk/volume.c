/* Gives a process, whose files are in memory, the bandwidth of a volume. A library for LD_PRELOAD, in front of
 * ../availability/slow_sync.c, which adds the latency.
 *
 * A sync waits for earlier ones, and then for its file's new bytes, at $VOLUME_RATE bytes a second. The file
 * $VOLUME_WRITTEN holds the sum of those bytes, in 64 bits. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { DESCRIPTORS = 65536, SECOND_NS = 1000000000 };

static struct file {
    _Atomic int64_t unsynced, written;
} files[DESCRIPTORS];

static int (*slow_sync)(int);
static int64_t rate, busy_until_ns, *written;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

__attribute__((constructor)) static void begin(void) {
    const char *rate_text = getenv("VOLUME_RATE"), *path = getenv("VOLUME_WRITTEN");
    if (!rate_text || !path) abort();
    rate = atoll(rate_text);
    written = mmap(NULL, sizeof *written, PROT_READ | PROT_WRITE, MAP_SHARED, open(path, O_RDWR), 0);
    slow_sync = dlsym(RTLD_NEXT, "fsync");
    if (rate <= 0 || written == MAP_FAILED) abort();
}

static struct file *file_of(int fd) { return &files[(unsigned)fd % DESCRIPTORS]; }

static void transfer(int64_t bytes) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    int64_t now_ns = now.tv_sec * SECOND_NS + now.tv_nsec;

    pthread_mutex_lock(&lock);
    if (busy_until_ns < now_ns) busy_until_ns = now_ns;
    busy_until_ns += bytes * SECOND_NS / rate;
    *written += bytes;
    struct timespec end = {busy_until_ns / SECOND_NS, busy_until_ns % SECOND_NS};
    pthread_mutex_unlock(&lock);

    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {}
}

static bool has_unwritten_space(int fd) {
    struct stat status;
    return fstat(fd, &status) == 0 && S_ISREG(status.st_mode) && file_of(fd)->written < status.st_size;
}

ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t offset) {
    ssize_t done = syscall(SYS_pwrite64, fd, bytes, length, offset);
    if (done > 0) {
        file_of(fd)->unsynced += done;
        file_of(fd)->written += done;
    }
    return done;
}

int close(int fd) {
    file_of(fd)->unsynced = 0;
    file_of(fd)->written = 0;
    return (int)syscall(SYS_close, fd);
}

int fsync(int fd) {
    int64_t bytes = file_of(fd)->unsynced;
    file_of(fd)->unsynced -= bytes;
    transfer(bytes);
    /* In space that was only allocated, a file system must also commit its journal. */
    if (has_unwritten_space(fd) && slow_sync(fd) != 0) return -1;
    return slow_sync(fd);
}

int fdatasync(int fd) { return fsync(fd); }
