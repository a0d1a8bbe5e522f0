/* absent.c - the driver over DPDK in a build without it: its calls are there and say so. */
#include <stdio.h>

#include "ringbus/check.h"
#include "transport/dpdk/dpdk.h"

enum rb_err rb_dpdk_open(const struct rb_dpdk_options *options, struct rb_dpdk_port **ret_port,
                         char why[RB_DPDK_WHY_MAX])
{
    snprintf(why, RB_DPDK_WHY_MAX,
             "this ringbus was built without DPDK; build it with \"./dev build dpdk\"");
    return RB_ERR_UNSUPPORTED;
}

void rb_dpdk_close(struct rb_dpdk_port *port)
{
    rb_assert(port == NULL); /* none was ever opened */
}

const char *rb_dpdk_describe(const struct rb_dpdk_port *port)
{
    rb_unreachable("there is no such port");
}

enum rb_err rb_dpdk_capture(struct rb_dpdk_port *port,
                            const struct rb_dpdk_capture_options *options,
                            char why[RB_DPDK_WHY_MAX])
{
    rb_unreachable("there is no such port");
}

enum rb_err rb_dpdk_transport_create(struct rb_dpdk_port *port, uint32_t shard,
                                     struct rb_budget *budget, struct rb_transport **ret_transport)
{
    return RB_ERR_UNSUPPORTED;
}

struct rb_mux_member rb_dpdk_member(struct rb_transport *t)
{
    rb_unreachable("there is no such transport");
}

void rb_dpdk_stats(const struct rb_transport *t, struct rb_port_stats *ret_stats)
{
    rb_unreachable("there is no such transport");
}
