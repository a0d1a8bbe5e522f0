/* diagnose_inside.h - how "ringbus --diagnose" and a server talk.
 *
 *   diagnose.c --connects, sends a request, shuts its side--> answer.c, on the inspector's thread
 *        `--> print.c, bug_report.c <--one JSON object, then the end--'
 *
 * A server listens on the abstract Unix socket RB_DIAGNOSE_SOCKET with its id, so it needs no file, port or option, and
 * /proc/net/unix lists all servers. It answers only root and its own user. Both sides use JSON, since the program may
 * have been upgraded while the server runs.
 *
 * Any user can listen under such a name, and root acts on remedies. So the command trusts root, its own user and the
 * service's. It asks another user's process only if that runs the same program, or a pid file names it. Since that user
 * still controls the process, the answer gets the member "other_user", and each of its findings is printed with that id.
 *
 * request: "report": true, and the members of the answer's "server" that must be equal
 * answer:  "server": name, port, http_port and config; "servers", as of /dashboardz?cluster=1; for a report also "process",
 *          "varz", "jsz" and "routez". Or only "error"; or no member, if the request is for another server.
 */
#pragma once

#include <jansson.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "server/monitor/monitor.h"
#include "server/node/node.h"

#define RB_DIAGNOSE_SOCKET "ringbus/diagnose/"

/** Fills in the address of the abstract socket `name`, and returns its length. */
static inline socklen_t rb_diagnose_address(const char *name, struct sockaddr_un *ret_addr)
{
    *ret_addr = (struct sockaddr_un){ .sun_family = AF_UNIX };
    const size_t len = strnlen(name, sizeof(ret_addr->sun_path) - 1);
    memcpy(ret_addr->sun_path + 1, name, len);
    return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + len);
}

/** The server that answers. */
struct rb_diagnosed {
    struct rb_node *node;
    struct rb_monitor_source source;
    struct rb_process_usage usage;
    uint16_t monitor_port;
    int stop_fd; /* once it is readable, nothing waits any longer */
};

/* answer.c */
/** Returns the listener; -1: see errno. */
int rb_diagnose_listen(const char *server_id);
/** Accepts one connection, and answers it. False: the system has refused to accept it. */
bool rb_diagnose_answer(struct rb_diagnosed *server, int listener);

/* print.c */
/** Prints text of another process, with '?' for each control character. */
void rb_diagnose_print_text(FILE *out, const char *text);
/** Prints the findings of an array of answers, each once. Returns how many faults they are; -1: no memory. */
int64_t rb_diagnose_print(const json_t *answers, bool as_json, FILE *out);

/* bug_report.c */
/** Writes what those answers have, without secrets and subjects. Returns NULL, or why it has failed. */
const char *rb_bug_report_write(json_t *answers, const char *path);
