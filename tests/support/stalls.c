/* stalls.c - a library for LD_PRELOAD: single threads pause at random, as on a busy machine.
 *
 * A thread pauses when it reads the clock, which a shard does several times in a turn, and before
 * it writes a line of the log. So one shard falls behind the others, and the log behind the
 * answers. The pauses are long enough for a client's round trips and far below any timeout: a test
 * that fails with them relies on an order that the server does not keep.
 */
#include <dlfcn.h>
#include <errno.h>
#include <stdint.h>
#include <sys/random.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))

#define PAUSE_NS_MAX 12000000
#define RUN_NS_MAX 4000000 /* after a pause, so that a loop around the clock goes on */
#define READS_MAX 6        /* of the clock after that: pauses fall on all parts of a turn */

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static ssize_t (*real_writev)(int, const struct iovec *, int);

static _Thread_local uint64_t run_until_ns;
static _Thread_local uint32_t reads_left;

/* Also called on first use: the constructors of other libraries may run earlier. */
__attribute__((constructor)) static void find_real(void)
{
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_writev = dlsym(RTLD_NEXT, "writev");
}

static uint32_t random_below(uint32_t limit)
{
    uint32_t value;
    return getrandom(&value, sizeof(value), 0) == sizeof(value) ? value % limit : 0;
}

static uint64_t now_ns(void)
{
    struct timespec now;
    (void)real_clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static void pause_thread(void)
{
    int saved_errno = errno;
    (void)nanosleep(&(struct timespec){ .tv_nsec = random_below(PAUSE_NS_MAX) }, NULL);
    run_until_ns = now_ns() + random_below(RUN_NS_MAX);
    reads_left = random_below(READS_MAX);
    errno = saved_errno;
}

EXPORTED int clock_gettime(clockid_t clock, struct timespec *ret_time)
{
    if (real_clock_gettime == NULL) {
        find_real();
    }
    if (now_ns() >= run_until_ns && reads_left-- == 0) {
        pause_thread();
    }
    return real_clock_gettime(clock, ret_time);
}

EXPORTED ssize_t writev(int fd, const struct iovec *parts, int count)
{
    if (real_writev == NULL) {
        find_real();
    }
    if (fd == STDERR_FILENO) {
        pause_thread();
    }
    return real_writev(fd, parts, count);
}
