/* probe.c - clocks, CPU time and memory.
 *
 * 1. The server's CPU time is its process clock (clock_getcpuclockid): the scheduler's own
 *    nanoseconds, summed over all threads including those that have ended. /proc/PID/stat counts in
 *    ticks of 10 ms, and the sum over /proc/PID/task/.../schedstat loses threads that end between
 *    two readings (and io_uring's workers do end).
 * 2. Memory comes from smaps_rollup, which walks the page tables. /proc/PID/status is the fallback.
 */
#include "probe.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "load.h"

static uint64_t read_clock(clockid_t clock)
{
    struct timespec ts;
    if (clock_gettime(clock, &ts) != 0) {
        rb_load_die("reading a clock: %s", strerror(errno));
    }
    return (uint64_t)ts.tv_sec * 1000000000u + (uint64_t)ts.tv_nsec;
}

uint64_t rb_probe_now_ns(void)
{
    return read_clock(CLOCK_MONOTONIC);
}

void rb_probe_sleep_until(uint64_t when_ns)
{
    struct timespec ts = { .tv_sec = (time_t)(when_ns / 1000000000u),
                           .tv_nsec = (long)(when_ns % 1000000000u) };
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &ts, NULL) == EINTR) {
    }
}

uint64_t rb_probe_cpu_ns(pid_t pid)
{
    clockid_t clock;
    int code = clock_getcpuclockid(pid, &clock);
    if (code != 0) {
        rb_load_die("CPU clock of the server, pid %d: %s", (int)pid, strerror(code));
    }
    return read_clock(clock);
}

uint64_t rb_probe_own_cpu_ns(void)
{
    return read_clock(CLOCK_PROCESS_CPUTIME_ID);
}

uint64_t rb_probe_thread_cpu_ns(pthread_t thread)
{
    clockid_t clock;
    int code = pthread_getcpuclockid(thread, &clock);
    if (code != 0) {
        rb_load_die("CPU clock of a thread: %s", strerror(code));
    }
    return read_clock(clock);
}

/* The number after `key` in a /proc file of "Key:  N" lines; 0 when there is none. */
static uint64_t read_number(const char *path, const char *key)
{
    FILE *file = fopen(path, "r");
    if (file == NULL) {
        return 0;
    }
    char line[256];
    unsigned long long number = 0;
    size_t key_len = strlen(key);
    while (fgets(line, sizeof(line), file) != NULL) {
        if (strncmp(line, key, key_len) == 0 && sscanf(line + key_len, "%llu", &number) == 1) {
            break;
        }
    }
    fclose(file);
    return number;
}

void rb_probe_read_threads(pid_t pid, struct rb_probe_threads *ret_threads)
{
    char path[64];
    snprintf(path, sizeof(path), "/proc/%d/task", (int)pid);
    DIR *tasks = opendir(path);
    if (tasks == NULL) {
        rb_load_die("%s: %s", path, strerror(errno));
    }
    ret_threads->cpu_ns = rb_probe_cpu_ns(pid);
    ret_threads->count = 0;
    for (struct dirent *task; (task = readdir(tasks)) != NULL;) {
        long id = strtol(task->d_name, NULL, 10);
        if (ret_threads->count == RB_PROBE_THREADS_MAX) {
            rb_load_die("pid %d has too many threads", (int)pid);
        }
        if (id > 0) {
            snprintf(path, sizeof(path), "/proc/%d/task/%ld/schedstat", (int)pid, id);
            ret_threads->each[ret_threads->count].id = id;
            ret_threads->each[ret_threads->count++].cpu_ns = read_number(path, "");
        }
    }
    closedir(tasks);
}

double rb_probe_busiest_share(pid_t pid, const struct rb_probe_threads *before)
{
    struct rb_probe_threads now;
    uint64_t most_ns = 0;
    rb_probe_read_threads(pid, &now);
    for (uint32_t i = 0; i < now.count; i++) {
        uint64_t from_ns = 0;
        for (uint32_t j = 0; j < before->count; j++) {
            from_ns = before->each[j].id == now.each[i].id ? before->each[j].cpu_ns : from_ns;
        }
        if (now.each[i].cpu_ns > from_ns + most_ns) {
            most_ns = now.each[i].cpu_ns - from_ns;
        }
    }
    if (most_ns == 0) {
        rb_load_die("the kernel tells no CPU time of the threads of pid %d", (int)pid);
    }
    return (double)most_ns / (double)(now.cpu_ns - before->cpu_ns);
}

uint64_t rb_probe_rss_bytes(pid_t pid)
{
    char path[64];
    snprintf(path, sizeof(path), "/proc/%d/smaps_rollup", (int)pid);
    uint64_t kib = read_number(path, "Rss:");
    if (kib == 0) {
        snprintf(path, sizeof(path), "/proc/%d/status", (int)pid);
        kib = read_number(path, "VmRSS:");
    }
    if (kib == 0) {
        rb_load_die("no resident size for pid %d", (int)pid);
    }
    return kib * 1024;
}

uint64_t rb_probe_written_bytes(pid_t pid)
{
    char path[64];
    snprintf(path, sizeof(path), "/proc/%d/io", (int)pid);
    return read_number(path, "write_bytes:");
}

uint64_t rb_probe_stolen_ns(void)
{
    unsigned long long ticks = 0;
    FILE *file = fopen("/proc/stat", "r");
    if (file == NULL) {
        return 0;
    }
    bool found = fscanf(file, "cpu %*u %*u %*u %*u %*u %*u %*u %llu", &ticks) == 1;
    fclose(file);
    return found ? ticks * (1000000000u / (uint64_t)sysconf(_SC_CLK_TCK)) : 0;
}
