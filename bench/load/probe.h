/* probe.h - what is read from the machine: clocks, CPU time and memory of a process. */
#pragma once

#include <pthread.h>
#include <stdint.h>
#include <sys/types.h>

/** The monotonic clock. */
uint64_t rb_probe_now_ns(void);
/** Sleeps until the monotonic clock says so. */
void rb_probe_sleep_until(uint64_t when_ns);
/** CPU time of all threads of `pid`, ended ones too, in user space and kernel. Dies when there is
 * no such process. */
uint64_t rb_probe_cpu_ns(pid_t pid);
/** CPU time of this process, and of one of its threads. */
uint64_t rb_probe_own_cpu_ns(void);
uint64_t rb_probe_thread_cpu_ns(pthread_t thread);

#define RB_PROBE_THREADS_MAX 1024

/** CPU time of a process, and of each of its threads. */
struct rb_probe_threads {
    uint64_t cpu_ns;
    uint32_t count;
    struct {
        long id;
        uint64_t cpu_ns;
    } each[RB_PROBE_THREADS_MAX];
};

void rb_probe_read_threads(pid_t pid, struct rb_probe_threads *ret_threads);
/** The largest part, from 0 to 1, that one thread has had of the process's CPU time since `before`. */
double rb_probe_busiest_share(pid_t pid, const struct rb_probe_threads *before);
/** Resident bytes of `pid`, exact (not the batched counters of /proc/PID/status where the kernel
 * has better). */
uint64_t rb_probe_rss_bytes(pid_t pid);
/** Bytes that `pid` has written to disks, or to the page cache on their way there. */
uint64_t rb_probe_written_bytes(pid_t pid);
/** Time for which the host of a virtual machine has kept its cores waiting, in steps of 10 ms. */
uint64_t rb_probe_stolen_ns(void);
