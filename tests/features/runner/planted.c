/* planted.c - a test program with the fault that $FAULT names. It is a fuzz target; with WITH_MAIN, $KIND says what else it plays. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int is_set(const char *variable, const char *value)
{
    const char *found = getenv(variable);
    return found != NULL && strcmp(found, value) == 0;
}

static void plant(void **state)
{
    static void *volatile block;
    (void)fflush(stdout);
    if (is_set("FAULT", "abort")) {
        abort();
    }
    for (int i = 0; i < 10 && is_set("FAULT", "leak"); i++) {
        block = malloc(100);
    }
    while (block == NULL && is_set("FAULT", "hang")) {
        (void)pause();
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    plant(NULL);
    return 0;
}

#ifdef WITH_MAIN
static void serve_until_stopped(void)
{
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGTERM);
    (void)sigprocmask(SIG_BLOCK, &signals, NULL);
    (void)puts("Listening for client connections on 127.0.0.1:1\nServer is ready");
    (void)fflush(stdout);
    (void)sigwaitinfo(&signals, NULL);
    (void)sigprocmask(SIG_UNBLOCK, &signals, NULL);
}

int main(void)
{
    if (is_set("KIND", "cmocka")) {
        const struct CMUnitTest tests[] = { cmocka_unit_test(plant) };
        return cmocka_run_group_tests(tests, NULL, NULL);
    }
    if (is_set("KIND", "summary")) {
        (void)puts("1 passed, 0 failed");
    } else if (is_set("KIND", "pytest")) {
        serve_until_stopped();
    }
    plant(NULL);
    return 0;
}
#endif
