/* relay.c - the least that a server can cost: a process that copies bytes from one socket to
 * another with read(2) and write(2), and does not look at them. */
#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "load.h"
#include "net.h"

_Noreturn static void copy(int from, int to)
{
    static uint8_t bytes[RB_LOAD_READ_BYTES];
    struct rb_client receiver = { .fd = to };
    for (ssize_t len; (len = read(from, bytes, sizeof(bytes))) > 0;) {
        rb_client_write_raw(&receiver, bytes, (size_t)len);
    }
    _exit(0);
}

void rb_load_start_relays(struct rb_load *load, int *ret_in, int *ret_out)
{
    int from;
    rb_net_pair(ret_in, &from);
    for (uint32_t i = 0; i < load->node_count; i++) {
        int to, next;
        rb_net_pair(&to, &next);
        pid_t pid = fork();
        if (pid < 0) {
            rb_load_die("fork: %s", strerror(errno));
        }
        if (pid == 0) {
            (void)prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0);
            close(*ret_in);
            copy(from, to);
        }
        close(from);
        close(to);
        from = next;
        load->nodes[i].pid = pid;
    }
    load->server_pid = load->nodes[0].pid;
    *ret_out = from;
}
