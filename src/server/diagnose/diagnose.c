/* diagnose.c - finds the servers of this machine, and asks those that the flags select (diagnose_inside.h). */
#include "server/diagnose/diagnose.h"

#include <errno.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/diagnose/diagnose_inside.h"

#define SERVICE_USER "ringbus" /* of docs/deploy/ringbus.service */
#define ANSWER_S 15            /* the server waits 2 s for a shard, and 3 s for its cluster */
#define ANSWER_BYTES_MAX (128u << 20)
#define LISTENING 0x10000u /* the flag __SO_ACCEPTCON in /proc/net/unix */

struct inquiry {
    char *request;
    long pid; /* only this process; 0: any */
    json_t *answers;
    json_t *failures; /* texts */
};

/* Returns NULL, or why there is no answer. */
static const char *exchange(int fd, const char *request, struct rb_out *ret_text)
{
    char part[16384];
    ssize_t len;
    /* A server that refuses does not read the request, and its answer says why. */
    (void)send(fd, request, strlen(request), MSG_NOSIGNAL);
    (void)shutdown(fd, SHUT_WR);
    while (!ret_text->failed && (len = recv(fd, part, sizeof(part), 0)) != 0) {
        if (len < 0) {
            return errno == EAGAIN ? "it gives no answer: the process hangs, or is stopped" : NULL;
        }
        rb_out_add(ret_text, part, (size_t)len);
    }
    return ret_text->failed ? "its answer is too large" : NULL;
}

static bool is_trusted(uid_t uid)
{
    if (uid == 0 || uid == geteuid()) {
        return true;
    }
    const struct passwd *const service = getpwnam(SERVICE_USER);
    return service != NULL && service->pw_uid == uid;
}

static bool runs_this_program(long pid)
{
    char path[40];
    struct stat own, other;
    (void)snprintf(path, sizeof(path), "/proc/%ld/exe", pid);
    return stat("/proc/self/exe", &own) == 0 && stat(path, &other) == 0 &&
           own.st_dev == other.st_dev && own.st_ino == other.st_ino;
}

static void ask_process(struct inquiry *inquiry, int fd, const struct ucred *peer)
{
    const long pid = peer->pid, uid = peer->uid;
    const bool trusted = is_trusted(peer->uid);
    if (!trusted && inquiry->pid == 0 && !runs_this_program(pid)) {
        (void)json_array_append_new(
            inquiry->failures,
            json_sprintf("did not ask pid %ld, which user %ld runs; if it is a server, run "
                         "--diagnose as that user, or as root with -P and its pid file",
                         pid, uid));
        return;
    }
    struct rb_out text = { .max = ANSWER_BYTES_MAX };
    const char *why = exchange(fd, inquiry->request, &text);
    /* Some figures have more than the 63 bits of jansson's integers. */
    json_t *const answer = json_loadb((const char *)text.bytes, text.len,
                                      JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL);
    if (why == NULL) {
        why = !json_is_object(answer) ? "its answer cannot be read"
                                      : json_string_value(json_object_get(answer, "error"));
    }
    if (why != NULL) {
        (void)json_array_append_new(
            inquiry->failures,
            json_sprintf("cannot ask the server with pid %ld of user %ld: %s", pid, uid, why));
    } else if (json_object_size(answer) > 0) {
        (void)json_object_set_new(json_object_get(answer, "server"), "pid", json_integer(pid));
        if (json_object_set_new(answer, "other_user", json_integer(trusted ? 0 : uid)) == 0) {
            (void)json_array_append(inquiry->answers, answer);
        }
    }
    json_decref(answer);
    rb_out_deinit(&text);
}

static void ask_socket(struct inquiry *inquiry, const char *name)
{
    const struct timeval patience = { .tv_sec = ANSWER_S };
    struct sockaddr_un addr;
    struct ucred peer;
    socklen_t peer_len = sizeof(peer);
    const socklen_t len = rb_diagnose_address(name, &addr);
    const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience)) == 0 &&
        setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof(patience)) == 0 &&
        connect(fd, (const struct sockaddr *)&addr, len) == 0 &&
        getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &peer_len) == 0) {
        if (inquiry->pid == 0 || inquiry->pid == peer.pid) {
            ask_process(inquiry, fd, &peer);
        }
    } else if (errno != ECONNREFUSED) { /* else it has just ended */
        (void)json_array_append_new(inquiry->failures,
                                    json_sprintf("cannot reach a server: %s", strerror(errno)));
    }
    if (fd >= 0) {
        (void)close(fd);
    }
}

/* Returns the names of the servers' sockets as the keys of an object; NULL: see errno. */
static json_t *list_sockets(void)
{
    FILE *const table = fopen("/proc/net/unix", "re");
    json_t *const names = table == NULL ? NULL : json_object();
    char line[512];
    while (names != NULL && fgets(line, sizeof(line), table) != NULL) {
        char flags[16], name[128];
        if (sscanf(line, "%*s %*s %*s %15s %*s %*s %*s @%127s", flags, name) == 2 &&
            (strtoul(flags, NULL, 16) & LISTENING) != 0 &&
            rb_slice_starts(rb_slice_text(name), RB_S(RB_DIAGNOSE_SOCKET))) {
            (void)json_object_set_new(names, name, json_true());
        }
    }
    if (table != NULL) {
        (void)fclose(table);
    }
    return names;
}

/* 0: see errno. */
static long read_pid(const char *path)
{
    char line[32] = "";
    FILE *const file = fopen(path, "re");
    if (file != NULL) {
        line[fread(line, 1, sizeof(line) - 1, file)] = '\0';
        (void)fclose(file);
        errno = EINVAL;
    }
    const long pid = strtol(line, NULL, 10);
    return pid > 0 ? pid : 0;
}

/* Returns NULL, or the name of what could not be read; errno says why. */
static const char *ask_all(const struct rb_diagnose_options *options, struct inquiry *inquiry)
{
    char config[PATH_MAX] = "";
    if (options->config_file[0] != '\0' && realpath(options->config_file, config) == NULL) {
        return options->config_file;
    }
    if (options->pid_file[0] != '\0' && (inquiry->pid = read_pid(options->pid_file)) == 0) {
        return options->pid_file;
    }
    json_t *const request = json_pack(
        "{sb ss* ss* si si}", "report", options->report_file[0] != '\0', "name",
        options->name[0] != '\0' ? options->name : NULL, "config",
        config[0] != '\0' ? config : NULL, "port", options->port, "http_port", options->http_port);
    inquiry->request = json_dumps(request, 0);
    json_decref(request);
    if (inquiry->request == NULL) {
        errno = EILSEQ;
        return "the flags";
    }
    json_t *const names = list_sockets();
    for (void *at = json_object_iter(names); at != NULL; at = json_object_iter_next(names, at)) {
        ask_socket(inquiry, json_object_iter_key(at));
    }
    json_decref(names);
    return names == NULL ? "/proc/net/unix" : NULL;
}

static enum rb_diagnosis conclude(const struct rb_diagnose_options *options,
                                  const struct inquiry *inquiry, FILE *out, FILE *errors)
{
    const bool selects = options->name[0] != '\0' || options->config_file[0] != '\0' ||
                         options->pid_file[0] != '\0' || options->port != 0 ||
                         options->http_port != 0;
    const bool answered = json_array_size(inquiry->answers) > 0;
    /* Once the selected server has answered, the others do not matter. */
    const size_t failure_count = selects && answered ? 0 : json_array_size(inquiry->failures);
    const int64_t fault_count =
        answered ? rb_diagnose_print(inquiry->answers, options->prints_json, out) : 0;
    (void)fflush(out);
    for (size_t i = 0; i < failure_count; i++) {
        (void)fputs("ringbus: ", errors);
        rb_diagnose_print_text(errors, json_string_value(json_array_get(inquiry->failures, i)));
        (void)fputc('\n', errors);
    }
    if (!answered && failure_count == 0) {
        (void)fprintf(errors,
                      "ringbus: no server%s runs here; run --diagnose on the server's machine, or "
                      "in its container\n",
                      selects ? " that these flags select" : "");
    }
    if (answered && options->report_file[0] != '\0') {
        const char *const why = rb_bug_report_write(inquiry->answers, options->report_file);
        if (why != NULL) {
            (void)fprintf(errors, "ringbus: cannot write %s: %s\n", options->report_file, why);
            return RB_DIAGNOSIS_FAILED;
        }
        (void)fprintf(options->prints_json ? errors : out,
                      "The report is in %s. It names servers, accounts, streams and consumers, but "
                      "no secrets, subjects or messages.\n",
                      options->report_file);
    }
    return fault_count > 0                                     ? RB_DIAGNOSIS_FINDINGS
           : fault_count < 0 || !answered || failure_count > 0 ? RB_DIAGNOSIS_FAILED
                                                               : RB_DIAGNOSIS_WELL;
}

enum rb_diagnosis rb_diagnose(const struct rb_diagnose_options *options, FILE *out, FILE *errors)
{
    struct inquiry inquiry = { .answers = json_array(), .failures = json_array() };
    enum rb_diagnosis diagnosis = RB_DIAGNOSIS_FAILED;
    const char *const unread = ask_all(options, &inquiry);
    if (unread != NULL) {
        (void)fprintf(errors, "ringbus: cannot read %s: %s\n", unread, strerror(errno));
    } else {
        diagnosis = conclude(options, &inquiry, out, errors);
    }
    free(inquiry.request);
    json_decref(inquiry.answers);
    json_decref(inquiry.failures);
    return diagnosis;
}
