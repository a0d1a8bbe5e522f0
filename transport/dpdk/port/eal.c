/* eal.c - starts DPDK's environment, once per process, and keeps its log for our errors.
 *
 * 1. DPDK can be started only once per process, even after a stop. A later call succeeds when it
 *    has the same arguments.
 * 2. We add arguments where the user said nothing: no telemetry, no worker threads (one core), no
 *    files shared with other processes, and no network card but those that were named. DPDK would
 *    otherwise take over every card that it finds.
 * 3. DPDK writes to its log, getopt to stderr and the list of options to stdout. For the time of
 *    the call all three are ours. With --log-level the user asks to see the log: then it is DPDK's.
 */
#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <rte_eal.h>
#include <rte_errno.h>
#include <rte_log.h>

#include "ringbus/check.h"
#include "transport/dpdk/port/port.h"

#define ADDED_ARGS_MAX (6 + 2 * RB_BOND_CARDS_MAX)
#define HEARD_BYTES 2048

static struct {
    bool started;
    char **args; /* of the user, copied: DPDK keeps pointers to them */
    uint32_t arg_count;
    FILE *stream; /* what is written to it lands in `heard`; its lock guards that */
    size_t heard_len;
    char heard[HEARD_BYTES];
} eal;

/* ---- what DPDK says ---- */

static ssize_t hear(void *cookie, const char *text, size_t len)
{
    size_t room = HEARD_BYTES - eal.heard_len;
    size_t part = len < room ? len : room; /* the first words say what was wrong */
    memcpy(eal.heard + eal.heard_len, text, part);
    eal.heard_len += part;
    return (ssize_t)len;
}

void rb_dpdk_eal_listen(void)
{
    if (eal.stream != NULL) {
        flockfile(eal.stream);
        eal.heard_len = 0;
        funlockfile(eal.stream);
    }
}

void rb_dpdk_eal_quote(char why[RB_DPDK_WHY_MAX])
{
    size_t len = strlen(why);
    if (eal.stream == NULL) {
        return;
    }
    flockfile(eal.stream);
    const char *line = eal.heard, *end = eal.heard + eal.heard_len;
    const char *before = " (DPDK says: ";
    bool quoted = false;
    while (line < end) {
        const char *stop = memchr(line, '\n', (size_t)(end - line));
        stop = stop == NULL ? end : stop;
        bool twice = strncmp(line, "EAL: FATAL", 10) == 0; /* the log has it as well */
        if (stop > line && !twice && len + 4 < RB_DPDK_WHY_MAX) {
            int more = snprintf(why + len, RB_DPDK_WHY_MAX - len - 1, "%s%.*s", before,
                                (int)(stop - line), line);
            len = strlen(why);
            before = "; ";
            quoted = more > 0;
        }
        line = stop + 1;
    }
    if (quoted) {
        snprintf(why + len, RB_DPDK_WHY_MAX - len, ")");
    }
    funlockfile(eal.stream);
}

enum rb_err rb_dpdk_refused(int error, const char *what, char why[RB_DPDK_WHY_MAX])
{
    /* Drivers return -1 for any fault, not only for EPERM. */
    snprintf(why, RB_DPDK_WHY_MAX, "the port refuses %s%s%s", what, error == -1 ? "" : ": ",
             error == -1 ? "" : strerror(-error));
    rb_dpdk_eal_quote(why);
    return error == -ENOMEM ? RB_ERR_MEMORY : RB_ERR_IO;
}

/* ---- arguments ---- */

/* Whether one of the arguments is `option`, alone or with "=value". */
static bool has(const struct rb_dpdk_options *options, const char *option)
{
    size_t len = strlen(option);
    for (uint32_t i = 0; i < options->eal_count; i++) {
        const char *arg = options->eal[i];
        bool is_short = len == 2 && strncmp(arg, option, 2) == 0;
        if (is_short || (strncmp(arg, option, len) == 0 && (arg[len] == 0 || arg[len] == '='))) {
            return true;
        }
    }
    return false;
}

static bool chooses_cards(const struct rb_dpdk_options *options)
{
    return has(options, "-a") || has(options, "--allow") || has(options, "-b") ||
           has(options, "--block") || has(options, "--no-pci");
}

bool rb_dpdk_eal_names_devices(const struct rb_dpdk_options *options)
{
    return chooses_cards(options) || has(options, "--vdev");
}

static int add_cards(const struct rb_dpdk_options *options, char **args)
{
    const bool bonded = options->bond != RB_BOND_NONE;
    const char *const *names = bonded ? options->bond_ports : &options->port;
    char pci[DPDK_PCI_NAME_BYTES];
    int count = 0;
    for (uint32_t i = 0; i < (bonded ? options->bond_port_count : options->port != NULL); i++) {
        if (rb_dpdk_pci_name(names[i], pci)) {
            args[count++] = "-a";
            args[count++] = (char *)(uintptr_t)names[i];
        }
    }
    if (count == 0) {
        args[count++] = "--no-pci";
    }
    return count;
}

/* Invariant 2. Returns how many were added. */
static int add_args(const struct rb_dpdk_options *options, char **args, char core[16])
{
    int count = 0;
    args[count++] = "ringbus";
    args[count++] = "--no-telemetry";
    if (!has(options, "-l") && !has(options, "-c") && !has(options, "--lcores")) {
        cpu_set_t allowed;
        CPU_ZERO(&allowed);
        pthread_getaffinity_np(pthread_self(), sizeof(allowed), &allowed);
        int first = 0;
        while (first + 1 < CPU_SETSIZE && !CPU_ISSET(first, &allowed)) {
            first++;
        }
        snprintf(core, 16, "%d", first);
        args[count++] = "-l";
        args[count++] = core;
    }
    if (has(options, "--no-huge") || has(options, "--legacy-mem")) {
        args[count++] = "--no-shconf";
    } else if (!has(options, "--file-prefix") && !has(options, "--proc-type")) {
        args[count++] = "--in-memory";
    }
    if (!chooses_cards(options)) {
        count += add_cards(options, args + count);
    }
    rb_assert(count <= ADDED_ARGS_MAX);
    return count;
}

static bool same_args(const struct rb_dpdk_options *options)
{
    bool same = options->eal_count == eal.arg_count;
    for (uint32_t i = 0; i < eal.arg_count && same; i++) {
        same = strcmp(options->eal[i], eal.args[i]) == 0;
    }
    return same;
}

static bool copy_args(const struct rb_dpdk_options *options)
{
    eal.args = calloc(options->eal_count + 1, sizeof(*eal.args));
    for (uint32_t i = 0; i < options->eal_count && eal.args != NULL; i++) {
        eal.args[i] = strdup(options->eal[i]);
        if (eal.args[i] == NULL) {
            return false;
        }
        eal.arg_count++;
    }
    return eal.args != NULL;
}

static void drop_args(void)
{
    while (eal.arg_count > 0) {
        free(eal.args[--eal.arg_count]);
    }
    free(eal.args);
    eal.args = NULL;
}

/* ---- the start ---- */

static int init_quietly(int count, char **args)
{
    FILE *out = stdout, *err = stderr, *nowhere = fopen("/dev/null", "we");
    stderr = eal.stream; /* invariant 3 */
    stdout = nowhere != NULL ? nowhere : eal.stream;
    int result = rte_eal_init(count, args);
    stdout = out;
    stderr = err;
    if (nowhere != NULL) {
        fclose(nowhere);
    }
    return result;
}

static enum rb_err explain(char why[RB_DPDK_WHY_MAX])
{
    flockfile(eal.stream);
    const bool huge = memmem(eal.heard, eal.heard_len, "hugepage", 8) != NULL;
    const bool memory = huge || memmem(eal.heard, eal.heard_len, "memory", 6) != NULL;
    funlockfile(eal.stream);
    if (huge) {
        snprintf(why, RB_DPDK_WHY_MAX,
                 "DPDK finds no huge pages: reserve some (echo 512 > /proc/sys/vm/nr_hugepages), "
                 "or do without by the EAL arguments \"--no-huge\", \"-m\", \"256\"");
    } else if (memory) {
        snprintf(why, RB_DPDK_WHY_MAX, "DPDK does not get the memory that it asks for");
    } else {
        snprintf(why, RB_DPDK_WHY_MAX, "DPDK does not start with these EAL arguments");
    }
    rb_dpdk_eal_quote(why);
    return memory ? RB_ERR_MEMORY : rte_errno == EINVAL ? RB_ERR_INVALID : RB_ERR_IO;
}

static enum rb_err start(const struct rb_dpdk_options *options, char why[RB_DPDK_WHY_MAX])
{
    char *args[ADDED_ARGS_MAX + RB_DPDK_EAL_MAX + 1] = { 0 }, core[16];
    int count = add_args(options, args, core);
    for (uint32_t i = 0; i < eal.arg_count; i++) {
        args[count++] = eal.args[i];
    }
    const bool quiet = !has(options, "--log-level");
    if (quiet) {
        rte_openlog_stream(eal.stream);
        rte_log_set_global_level(RTE_LOG_ERR);
    }
    cpu_set_t before; /* DPDK binds the calling thread to a core */
    bool bound = pthread_getaffinity_np(pthread_self(), sizeof(before), &before) == 0;
    int result = quiet ? init_quietly(count, args) : rte_eal_init(count, args);
    if (bound) {
        pthread_setaffinity_np(pthread_self(), sizeof(before), &before);
    }
    return result >= 0 ? RB_OK : explain(why);
}

enum rb_err rb_dpdk_eal_start(const struct rb_dpdk_options *options, char why[RB_DPDK_WHY_MAX])
{
    if (eal.started) {
        rb_dpdk_eal_listen();
        if (same_args(options)) {
            return RB_OK;
        }
        snprintf(why, RB_DPDK_WHY_MAX,
                 "DPDK runs in this process with other EAL arguments; they need a new process");
        return RB_ERR_IN_USE;
    }
    if (options->eal_count > RB_DPDK_EAL_MAX) {
        snprintf(why, RB_DPDK_WHY_MAX, "more than %d EAL arguments", RB_DPDK_EAL_MAX);
        return RB_ERR_INVALID;
    }
    if (has(options, "-h") || has(options, "--help")) { /* DPDK would end the process */
        snprintf(why, RB_DPDK_WHY_MAX, "the EAL argument \"--help\" starts nothing");
        return RB_ERR_INVALID;
    }
    if (eal.stream == NULL) {
        eal.stream = fopencookie(NULL, "w", (cookie_io_functions_t){ .write = hear });
        if (eal.stream == NULL) {
            return RB_ERR_MEMORY;
        }
        setvbuf(eal.stream, NULL, _IONBF, 0);
    }
    rb_dpdk_eal_listen();
    enum rb_err err = copy_args(options) ? start(options, why) : RB_ERR_MEMORY;
    if (err != RB_OK) {
        drop_args();
        return err;
    }
    eal.started = true;
    return RB_OK;
}
