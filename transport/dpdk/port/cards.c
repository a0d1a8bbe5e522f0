/* cards.c - finds DPDK's ports by their names, and makes a bond of several by DPDK's bonding driver.
 *
 * 1. Closing a port takes its device away, so a later port of this process plugs it in again.
 * 2. A bond keeps the hardware address of its first card, whichever cards work. With LACP each
 *    card gets that address, or the switch would see a new partner when the first card fails.
 * 3. The bonding driver polls a card's link only if the card promises no interrupt for it. e1000e
 *    under vfio-pci and taps promise one and never send it, so we take that flag from each card.
 */
#include <stdio.h>
#include <string.h>

#include <rte_bus.h>
#include <rte_dev.h>
#include <rte_eth_bond.h>

#include "transport/dpdk/port/port.h"

#define BOND_NAME "net_bonding0"
#define LINK_POLL_MS 50
#define NAME_BYTES 256

#if RTE_VER_YEAR < 23
#define rte_eth_bond_active_members_get rte_eth_bond_active_slaves_get
#define rte_eth_bond_member_add rte_eth_bond_slave_add
#define rte_eth_bond_member_remove rte_eth_bond_slave_remove
#endif

/* Invariant 1. */
static struct {
    char bus[NAME_BYTES], name[NAME_BYTES], args[2 * NAME_BYTES];
} closed[RB_BOND_CARDS_MAX];

static void plug_in_closed(void)
{
    for (uint32_t i = 0; i < RB_BOND_CARDS_MAX; i++) {
        if (closed[i].name[0] != 0) {
            (void)rte_eal_hotplug_add(closed[i].bus, closed[i].name, closed[i].args);
            closed[i].name[0] = 0;
        }
    }
}

static void explain_missing(const char *wanted, const char *names, char why[RB_DPDK_WHY_MAX])
{
    char pci[DPDK_PCI_NAME_BYTES];
    if (wanted != NULL && rb_dpdk_pci_name(wanted, pci)) {
        rb_dpdk_pci_explain(pci, why);
    } else if (names[0] == 0) {
        snprintf(why, RB_DPDK_WHY_MAX, "DPDK has no port%s%s with these EAL arguments",
                 wanted != NULL ? " " : "", wanted != NULL ? wanted : "");
        rb_dpdk_eal_quote(why);
    } else if (wanted != NULL) {
        snprintf(why, RB_DPDK_WHY_MAX, "DPDK has no port %s, but: %s", wanted, names);
    } else {
        snprintf(why, RB_DPDK_WHY_MAX, "DPDK has several ports; name one of: %s", names);
    }
}

/* `wanted` NULL: the only one there is. */
static enum rb_err find_card(const char *wanted, struct dpdk_card *card, char why[RB_DPDK_WHY_MAX])
{
    char names[RB_DPDK_WHY_MAX / 2] = "", pci[DPDK_PCI_NAME_BYTES];
    const char *name = wanted != NULL && rb_dpdk_pci_name(wanted, pci) ? pci : wanted;
    uint32_t count = 0;
    uint16_t number;
    RTE_ETH_FOREACH_DEV(number)
    {
        if (rte_eth_dev_get_name_by_port(number, card->name) != 0) {
            continue;
        }
        card->number = number;
        card->node = rte_eth_dev_socket_id(number);
        if (name != NULL && strcmp(card->name, name) == 0) {
            return RB_OK;
        }
        const size_t len = strlen(names);
        snprintf(names + len, sizeof(names) - len, "%s%s", count++ > 0 ? ", " : "", card->name);
    }
    if (wanted == NULL && count == 1) {
        return RB_OK;
    }
    explain_missing(wanted, names, why);
    return RB_ERR_MISSING;
}

int rb_dpdk_bond_add(const struct rb_dpdk_port *port, const struct dpdk_card *card)
{
    struct rte_eth_dev_info info;
    if (rte_eth_dev_info_get(card->number, &info) == 0) { /* invariant 3 */
        *(uint32_t *)(uintptr_t)info.dev_flags &= ~(uint32_t)RTE_ETH_DEV_INTR_LSC;
    }
    if (rte_eth_bond_member_add(port->number, card->number) != 0) {
        return -EINVAL;
    }
    struct rte_ether_addr mac;
    if (port->bond == RB_BOND_LACP && rte_eth_macaddr_get(port->number, &mac) == 0) {
        (void)rte_eth_dev_default_mac_addr_set(card->number, &mac); /* invariant 2 */
    }
    return 0;
}

int rb_dpdk_bond_remove(const struct rb_dpdk_port *port, const struct dpdk_card *card)
{
    return rte_eth_bond_member_remove(port->number, card->number) == 0 ? 0 : -EINVAL;
}

bool rb_dpdk_card_has_link(const struct rb_dpdk_port *port, const struct dpdk_card *card)
{
    struct rte_eth_link link;
    if (port->bond == RB_BOND_NONE) {
        const int error = rte_eth_link_get_nowait(card->number, &link);
        return error == -ENOTSUP || (error == 0 && link.link_status == RTE_ETH_LINK_UP);
    }
    uint16_t numbers[RB_BOND_CARDS_MAX];
    int count = rte_eth_bond_active_members_get(port->number, numbers, RB_BOND_CARDS_MAX);
    while (count > 0 && numbers[count - 1] != card->number) {
        count--;
    }
    return count > 0;
}

static enum rb_err make_bond(struct rb_dpdk_port *port, enum rb_bond_mode bond,
                             char why[RB_DPDK_WHY_MAX])
{
    struct rte_ether_addr mac;
    const int number = rte_eth_bond_create(
        BOND_NAME, bond == RB_BOND_LACP ? BONDING_MODE_8023AD : BONDING_MODE_ACTIVE_BACKUP,
        (uint8_t)RTE_MAX(port->cards[0].node, 0));
    if (number < 0) {
        return rb_dpdk_refused(number, "to be a bond", why);
    }
    port->number = (uint16_t)number;
    port->bond = bond;
    int error = rte_eth_macaddr_get(port->cards[0].number, &mac); /* invariant 2 */
    error = error != 0 ? error : rte_eth_bond_mac_address_set(port->number, &mac);
    error = error != 0 ? error
                       : rte_eth_bond_xmit_policy_set(port->number, BALANCE_XMIT_POLICY_LAYER34);
    error = error != 0 ? error : rte_eth_bond_link_monitoring_set(port->number, LINK_POLL_MS);
    for (uint32_t i = 0; i < port->card_count && error == 0; i++) {
        error = rb_dpdk_bond_add(port, &port->cards[i]);
    }
    return error == 0 ? RB_OK : rb_dpdk_refused(error, "a card of its bond", why);
}

enum rb_err rb_dpdk_cards_open(struct rb_dpdk_port *port, const struct rb_dpdk_options *options,
                               char why[RB_DPDK_WHY_MAX])
{
    const bool bonded = options->bond != RB_BOND_NONE;
    plug_in_closed();
    for (uint32_t i = 0; i < (bonded ? options->bond_port_count : 1); i++) {
        const enum rb_err err =
            find_card(bonded ? options->bond_ports[i] : options->port, &port->cards[i], why);
        if (err != RB_OK) {
            return err;
        }
        port->card_count++;
    }
    port->number = port->cards[0].number;
    port->speaks_lacp = bonded ? options->bond == RB_BOND_LACP
                               : rte_eth_bond_mode_get(port->number) == BONDING_MODE_8023AD;
    return bonded ? make_bond(port, options->bond, why) : RB_OK;
}

int rb_dpdk_cards_describe(const struct rb_dpdk_port *port, struct dpdk_abilities *ret_abilities)
{
    struct dpdk_abilities abilities = { .card_count = port->card_count };
    int error = rte_eth_dev_info_get(port->number, &abilities.info);
    error = error != 0 ? error : rte_eth_dev_get_mtu(port->cards[0].number, &abilities.mtu);
    for (uint32_t i = 0; i < port->card_count && error == 0; i++) {
        struct rte_eth_dev_info info;
        error = rte_eth_dev_info_get(port->cards[i].number, &info);
        if (error == 0 && strstr(abilities.drivers, info.driver_name) == NULL) {
            const size_t len = strlen(abilities.drivers);
            snprintf(abilities.drivers + len, sizeof(abilities.drivers) - len, "%s%s",
                     len > 0 ? "," : "", info.driver_name);
            abilities.info.max_mtu = RTE_MIN(abilities.info.max_mtu, info.max_mtu);
        }
    }
    *ret_abilities = abilities;
    return error;
}

static void close_card(const struct dpdk_card *card, uint32_t index)
{
    struct rte_eth_dev_info info;
    const bool known = rte_eth_dev_info_get(card->number, &info) == 0 && info.device != NULL;
    if (known) {
        const struct rte_devargs *args = rte_dev_devargs(info.device);
        snprintf(closed[index].bus, NAME_BYTES, "%s", rte_bus_name(rte_dev_bus(info.device)));
        snprintf(closed[index].name, NAME_BYTES, "%s", rte_dev_name(info.device));
        snprintf(closed[index].args, sizeof(closed[index].args), "%s",
                 args != NULL && args->args != NULL ? args->args : "");
    }
    (void)rte_eth_dev_stop(card->number);
    (void)rte_eth_dev_close(card->number);
    if (known) {
        (void)rte_dev_remove(info.device);
    }
}

void rb_dpdk_cards_close(struct rb_dpdk_port *port)
{
    if (port->bond != RB_BOND_NONE) {
        /* While they run: the bond frees the queues of a stopped card, which crashes a tap in 24.11. */
        for (uint32_t i = 0; i < port->card_count; i++) {
            (void)rb_dpdk_bond_remove(port, &port->cards[i]);
        }
        (void)rte_eth_bond_free(BOND_NAME);
    }
    for (uint32_t i = 0; i < port->card_count; i++) {
        close_card(&port->cards[i], i);
    }
}
