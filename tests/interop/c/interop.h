/* interop.h - the server under test, and helpers that the tests of interop*.c share. */
#pragma once

#include <errno.h>
#include <nats/nats.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#define WAIT_MS 60000
#define PAYLOAD_MAX (1024 * 1024)
#define TRY(call)                                                                                  \
    do {                                                                                           \
        natsStatus try_status = (call);                                                            \
        if (try_status != NATS_OK) {                                                               \
            snprintf(why, sizeof(why), "%s: %s", #call, natsStatus_GetText(try_status));           \
            goto done;                                                                             \
        }                                                                                          \
    } while (0)

#define EXPECT(condition)                                                                          \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            snprintf(why, sizeof(why), "line %d: %s", __LINE__, #condition);                       \
            goto done;                                                                             \
        }                                                                                          \
    } while (0)

struct server {
    const char *path;
    pid_t pid;
    int log_fd;
    char host[64];
    int port;
};

/* The first thing that went wrong in a test; later ones are consequences. */
extern _Thread_local char why[256];
const char *verdict(void);
const char *url(void);

/* interop_server.c */
extern struct server server;
void sleep_ms(int64_t ms);
int64_t now_ms(void);
/* True when the server ended by itself with exit code 0. */
bool stop_server(int sig);
bool start_server(int port);

/* interop_mesh.c */
const char *test_mesh(void);
