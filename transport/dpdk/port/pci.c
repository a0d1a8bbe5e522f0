/* pci.c - finds cards and the causes of their faults in /sys. DPDK itself only says that it has no
 * port, and without a name it would take over every card that it can. */
#include <dirent.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "transport/dpdk/port/port.h"

#define DEVICES "/sys/bus/pci/devices"
#define PATH_BYTES 512
#define WORD_BYTES 64
#define NETWORK_CLASS "0x02"

bool rb_dpdk_pci_name(const char *text, char ret_name[DPDK_PCI_NAME_BYTES])
{
    struct rte_pci_addr addr;
    if (strchr(text, ':') == NULL || rte_pci_addr_parse(text, &addr) != 0) {
        return false;
    }
    rte_pci_device_name(&addr, ret_name, DPDK_PCI_NAME_BYTES);
    return true;
}

/* The last part of where a link of the device leads; "" if it has no such link. */
static void read_link(const char *device, const char *link, char ret_word[WORD_BYTES])
{
    char path[PATH_BYTES], target[PATH_BYTES] = "";
    snprintf(path, sizeof(path), DEVICES "/%s/%s", device, link);
    const char *last = readlink(path, target, sizeof(target) - 1) > 0 ? strrchr(target, '/') : NULL;
    snprintf(ret_word, WORD_BYTES, "%s", last != NULL ? last + 1 : "");
}

static bool is_network_card(const char *device)
{
    char path[PATH_BYTES], class[sizeof(NETWORK_CLASS)] = "";
    snprintf(path, sizeof(path), DEVICES "/%s/class", device);
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return false;
    }
    const bool read = fgets(class, sizeof(class), file) != NULL;
    fclose(file);
    return read && strcmp(class, NETWORK_CLASS) == 0;
}

static bool is_for_dpdk(const char *driver)
{
    return strcmp(driver, "vfio-pci") == 0 || strcmp(driver, "uio_pci_generic") == 0 ||
           strcmp(driver, "igb_uio") == 0;
}

enum rb_err rb_dpdk_pci_find(char ret_name[DPDK_PCI_NAME_BYTES], char why[RB_DPDK_WHY_MAX])
{
    char names[RB_DPDK_WHY_MAX / 2] = "", driver[WORD_BYTES];
    uint32_t count = 0;
    DIR *devices = opendir(DEVICES);
    for (const struct dirent *entry; devices != NULL && (entry = readdir(devices)) != NULL;) {
        read_link(entry->d_name, "driver", driver);
        if (is_for_dpdk(driver) && is_network_card(entry->d_name) &&
            rb_dpdk_pci_name(entry->d_name, ret_name)) {
            const size_t len = strlen(names);
            snprintf(names + len, sizeof(names) - len, "%s%s", count++ > 0 ? ", " : "", ret_name);
        }
    }
    if (devices != NULL) {
        closedir(devices);
    }
    if (count == 0) {
        snprintf(
            why, RB_DPDK_WHY_MAX,
            "no card is bound to vfio-pci: bind one (dpdk-devbind.py), name a Mellanox card as "
            "port, or make a virtual port by an EAL argument like "
            "\"--vdev=net_af_packet0,iface=eth1\"");
    } else if (count > 1) {
        snprintf(why, RB_DPDK_WHY_MAX,
                 "several cards are bound for DPDK; name one as port, or make a bond of: %s",
                 names);
    }
    return count == 1 ? RB_OK : RB_ERR_MISSING;
}

void rb_dpdk_pci_explain(const char *name, char why[RB_DPDK_WHY_MAX])
{
    char path[PATH_BYTES], driver[WORD_BYTES], group[WORD_BYTES], group_file[PATH_BYTES];
    struct rlimit locked;
    read_link(name, "driver", driver);
    read_link(name, "iommu_group", group);
    snprintf(path, sizeof(path), DEVICES "/%s", name);
    snprintf(group_file, sizeof(group_file), "/dev/vfio/%s", group);
    const bool vfio = strcmp(driver, "vfio-pci") == 0;
    if (access(path, F_OK) != 0) {
        snprintf(why, RB_DPDK_WHY_MAX, "this machine has no PCI device %s", name);
    } else if (!is_network_card(name)) {
        snprintf(why, RB_DPDK_WHY_MAX, "the PCI device %s is no network card", name);
    } else if (!is_for_dpdk(driver) && strncmp(driver, "mlx", 3) != 0) {
        snprintf(why, RB_DPDK_WHY_MAX,
                 "the card %s has %s%s: bind it to vfio-pci (dpdk-devbind.py --bind=vfio-pci %s)",
                 name, driver[0] == 0 ? "no driver" : "the kernel's driver ", driver, name);
    } else if (vfio && access(group_file, R_OK | W_OK) != 0 && errno == EACCES) {
        snprintf(why, RB_DPDK_WHY_MAX, "this user may not open /dev/vfio/%s, which has the card %s",
                 group, name);
    } else {
        const bool limited = vfio && geteuid() != 0 && getrlimit(RLIMIT_MEMLOCK, &locked) == 0 &&
                             locked.rlim_cur != RLIM_INFINITY;
        snprintf(why, RB_DPDK_WHY_MAX, "DPDK cannot start the card %s, or has no driver for it%s",
                 name, limited ? "; vfio-pci also needs unlimited locked memory (ulimit -l)" : "");
        rb_dpdk_eal_quote(why);
    }
}

int rb_dpdk_pci_foreign_cpu(int node)
{
    char path[PATH_BYTES];
    cpu_set_t allowed;
    snprintf(path, sizeof(path), "/sys/devices/system/node/node%d", node);
    if (access(path, F_OK) != 0 || sched_getaffinity(0, sizeof(allowed), &allowed) != 0) {
        return -1;
    }
    for (int cpu = 0; cpu < CPU_SETSIZE; cpu++) {
        snprintf(path, sizeof(path), "/sys/devices/system/node/node%d/cpu%d", node, cpu);
        if (CPU_ISSET(cpu, &allowed) && access(path, F_OK) != 0) {
            return cpu;
        }
    }
    return -1;
}
