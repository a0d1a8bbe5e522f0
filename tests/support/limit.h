/* limit.h - real time in unit tests (docs/internals/testing.md); tests/harness/timing.py is the same for Python.
 *
 * In the gate a test waits for conditions and has one upper bound, the limit. Shorter bounds and
 * fixed pauses are timed checks: they count only when RINGBUS_CHECKS is "timed" or "all". */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define LIMIT_S 120
#define LIMIT_MS (LIMIT_S * 1000)
#define LIMIT_NS (LIMIT_S * INT64_C(1000000000))
/* For a server's own deadlines, which a starved test must not run into. It warns above 60 s. */
#define LIMIT_TIMEOUT "timeout: 60"

#define WAIT_UNTIL(what)                                                                           \
    for (int waited_ms_ = 0; !(what); waited_ms_++) {                                              \
        if (waited_ms_ == LIMIT_MS) {                                                              \
            fail_msg("never came true: %s", #what);                                                \
        }                                                                                          \
        (void)usleep(1000);                                                                        \
    }

static inline bool runs_timed_checks(void)
{
    const char *checks = getenv("RINGBUS_CHECKS");
    return checks != NULL && (strcmp(checks, "timed") == 0 || strcmp(checks, "all") == 0);
}

#define assert_timed(condition) assert_true(!runs_timed_checks() || (condition))
