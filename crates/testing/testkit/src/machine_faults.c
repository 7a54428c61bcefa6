// Preloaded into a node by machine_faults.rs, which changes the mapped file while the node runs.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile struct faults {
    int64_t ahead_seconds;
    int64_t flush_ms;
    // If it is not 0, flushes wait only during the first flush_ms of each period.
    int64_t period_ms;
} *faults;

static int (*real_clock_gettime)(clockid_t, struct timespec *);

[[gnu::constructor]] static void map_faults() {
    const char *path = getenv("MACHINE_FAULTS");
    int file = path ? open(path, O_RDONLY) : -1;
    void *mapped = mmap(nullptr, sizeof *faults, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    close(file);
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    faults = mapped;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!faults) return (int)syscall(SYS_clock_gettime, clock, time);
    int result = real_clock_gettime(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += faults->ahead_seconds;
    return result;
}

static int64_t monotonic_ms() {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000 + time.tv_nsec / 1000000;
}

static int flush(long call, int file) {
    for (int64_t start = monotonic_ms();; usleep(10000)) {
        int64_t now = monotonic_ms(), period = faults->period_ms;
        if ((period ? now % period : now - start) >= faults->flush_ms) return (int)syscall(call, file);
    }
}

int fsync(int file) { return flush(SYS_fsync, file); }

int fdatasync(int file) { return flush(SYS_fdatasync, file); }
