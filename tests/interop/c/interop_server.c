/* interop_server.c - starts the server under test and ends it. */
#include "interop.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

struct server server = { .pid = -1, .log_fd = -1, .port = -1 };

void sleep_ms(int64_t ms)
{
    struct timespec pause = { .tv_sec = ms / 1000, .tv_nsec = (ms % 1000) * 1000000 };
    while (nanosleep(&pause, &pause) != 0 && errno == EINTR) {
    }
}

int64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Reads the log until the server says it is ready; finds its address on the way. */
static bool read_until_ready(FILE *log)
{
    char line[4096];
    while (fgets(line, sizeof(line), log) != NULL) {
        const char *mark = strstr(line, "Listening for client connections on ");
        if (mark != NULL) {
            const char *address = mark + strlen("Listening for client connections on ");
            if (sscanf(address, "%63[^:]:%d", server.host, &server.port) != 2) {
                return false;
            }
        }
        if (strstr(line, "Server is ready") != NULL) {
            return server.port > 0;
        }
    }
    return false;
}

/* Reads and drops later lines of the log, so that the server never waits for a full pipe. */
static void *drain_log(void *arg)
{
    FILE *log = arg;
    char line[4096];
    while (fgets(line, sizeof(line), log) != NULL) {
    }
    fclose(log);
    return NULL;
}

static void run_server(int log_fd, int port)
{
    char port_text[16];
    snprintf(port_text, sizeof(port_text), "%d", port);
    dup2(log_fd, STDOUT_FILENO);
    dup2(log_fd, STDERR_FILENO);
    execl(server.path, server.path, "-a", "127.0.0.1", "-p", port_text, (char *)NULL);
    _exit(127);
}

bool stop_server(int sig)
{
    if (server.pid <= 0) {
        return false;
    }
    int status = 0;
    pid_t ended = 0;
    kill(server.pid, sig);
    for (int64_t limit = now_ms() + WAIT_MS; ended == 0 && now_ms() < limit;) {
        ended = waitpid(server.pid, &status, WNOHANG);
        if (ended == 0) {
            sleep_ms(10);
        }
    }
    if (ended == 0) {
        char pid[16];
        (void)snprintf(pid, sizeof(pid), "%d", (int)server.pid);
        const pid_t printer = fork();
        if (printer == 0) {
            execl(STACKS, STACKS, pid, (char *)NULL);
            _exit(1);
        }
        if (printer > 0) {
            waitpid(printer, NULL, 0);
        }
        kill(server.pid, SIGKILL);
        waitpid(server.pid, &status, 0);
    }
    server.pid = -1;
    return ended > 0 && WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

bool start_server(int port)
{
    int pipe_fds[2];
    if (pipe(pipe_fds) != 0) {
        return false;
    }
    fcntl(pipe_fds[0], F_SETFD, FD_CLOEXEC);
    server.pid = fork();
    if (server.pid < 0) {
        close(pipe_fds[0]);
        close(pipe_fds[1]);
        return false;
    }
    if (server.pid == 0) {
        run_server(pipe_fds[1], port);
    }
    close(pipe_fds[1]);
    FILE *log = fdopen(pipe_fds[0], "r");
    pthread_t thread;
    if (log != NULL && read_until_ready(log) &&
        pthread_create(&thread, NULL, drain_log, log) == 0) {
        pthread_detach(thread);
        return true;
    }
    stop_server(SIGKILL);
    if (log != NULL) {
        fclose(log);
    } else {
        close(pipe_fds[0]);
    }
    return false;
}
