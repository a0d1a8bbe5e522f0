/* disk_names.c - names, directories and bytes of the simulated disk. */
#include "sim/drivers/disk_inside.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "ringbus/check.h"

void rb_sim_disk_drop_inode(struct rb_sim_disk_inode *inode)
{
    rb_assert(inode->uses > 0);
    if (--inode->uses == 0) {
        if (inode->cap > 0) {
            (void)munmap(inode->bytes, inode->cap);
            (void)munmap(inode->stable, inode->cap);
        }
        free(inode->held);
        free(inode);
    }
}

static uint8_t *grow_zeroed(uint8_t *old, uint64_t old_bytes, uint64_t bytes)
{
    uint8_t *grown =
        old == NULL ? mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
                    : mremap(old, old_bytes, bytes, MREMAP_MAYMOVE);
    rb_assert(grown != MAP_FAILED);
    return grown;
}

static void grow_inode(struct rb_sim_disk_inode *inode, uint64_t size)
{
    if (size <= inode->cap) {
        return;
    }
    const uint64_t cap = rb_disk_pad(inode->cap * 2 > size ? inode->cap * 2 : size);
    inode->bytes = grow_zeroed(inode->bytes, inode->cap, cap);
    inode->stable = grow_zeroed(inode->stable, inode->cap, cap);
    inode->held = realloc(inode->held, cap / RB_DISK_ALIGN * sizeof(*inode->held));
    rb_assert(inode->held != NULL);
    memset(inode->held + inode->cap / RB_DISK_ALIGN, 0,
           (cap - inode->cap) / RB_DISK_ALIGN * sizeof(*inode->held));
    inode->cap = cap;
}

struct rb_sim_disk_inode *rb_sim_disk_new_inode(bool directory)
{
    struct rb_sim_disk_inode *inode = calloc(1, sizeof(*inode));
    rb_assert(inode != NULL);
    inode->directory = directory;
    return inode;
}

void rb_sim_disk_hold_pages(struct rb_sim_disk_inode *inode, uint64_t from, uint64_t end, bool held)
{
    for (uint64_t page = from / RB_DISK_ALIGN; page * RB_DISK_ALIGN < end; page++) {
        inode->held_bytes += held && !inode->held[page] ? RB_DISK_ALIGN : 0;
        inode->held_bytes -= !held && inode->held[page] ? RB_DISK_ALIGN : 0;
        inode->held[page] = held;
    }
}

void rb_sim_disk_inode_resize(struct rb_sim_disk_inode *inode, uint64_t size)
{
    grow_inode(inode, size);
    if (size < inode->size) {
        memset(inode->bytes + size, 0, rb_sim_disk_touched(inode, size, inode->size));
        rb_sim_disk_hold_pages(inode, rb_disk_pad(size), inode->size, false);
    }
    inode->size = size;
}

uint64_t rb_sim_disk_used_of(const uint8_t *bytes, uint64_t size)
{
    static const uint8_t zeroes[RB_DISK_ALIGN];
    while (size >= sizeof(zeroes) &&
           memcmp(bytes + size - sizeof(zeroes), zeroes, sizeof(zeroes)) == 0) {
        size -= sizeof(zeroes);
    }
    return size;
}

uint64_t rb_sim_disk_holes_in(const struct rb_sim_disk_inode *inode, uint64_t from, uint64_t end)
{
    uint64_t bytes = 0;
    for (uint64_t at = from / RB_DISK_ALIGN * RB_DISK_ALIGN; at < end; at += RB_DISK_ALIGN) {
        bytes += at >= inode->cap || !inode->held[at / RB_DISK_ALIGN] ? RB_DISK_ALIGN : 0;
    }
    return bytes;
}

static uint32_t name_place(const struct rb_sim_disk_names *names, const char *text, bool *ret_found)
{
    uint32_t low = 0;
    uint32_t high = names->count;
    *ret_found = false;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        int order = strcmp(names->item[middle].text, text);
        if (order == 0) {
            *ret_found = true;
            return middle;
        }
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct rb_sim_disk_inode *rb_sim_disk_name_find(const struct rb_sim_disk_names *names,
                                                const char *text)
{
    bool found;
    uint32_t at = name_place(names, text, &found);
    return found ? names->item[at].inode : NULL;
}

void rb_sim_disk_name_set(struct rb_sim_disk_names *names, const char *text,
                          struct rb_sim_disk_inode *inode)
{
    bool found;
    uint32_t at = name_place(names, text, &found);
    if (inode != NULL) {
        inode->uses++;
    }
    if (found) {
        rb_sim_disk_drop_inode(names->item[at].inode);
        if (inode != NULL) {
            names->item[at].inode = inode;
            return;
        }
        names->count--;
        memmove(&names->item[at], &names->item[at + 1],
                (names->count - at) * sizeof(names->item[0]));
        return;
    }
    if (inode == NULL) {
        return;
    }
    rb_assert(names->count < FILES_MAX);
    memmove(&names->item[at + 1], &names->item[at], (names->count - at) * sizeof(names->item[0]));
    names->count++;
    strcpy(names->item[at].text, text);
    names->item[at].inode = inode;
}

void rb_sim_disk_change_name(struct rb_sim_disk *d, const char *text,
                             struct rb_sim_disk_inode *inode)
{
    if (d->journal_count == d->journal_cap) {
        d->journal_cap = d->journal_cap == 0 ? 16 : d->journal_cap * 2;
        d->journal = realloc(d->journal, d->journal_cap * sizeof(*d->journal));
        rb_assert(d->journal != NULL);
    }
    struct rb_sim_disk_change *change = &d->journal[d->journal_count++];
    strcpy(change->text, text);
    change->inode = inode;
    change->joined = false;
    if (inode != NULL) {
        inode->uses++;
    }
    rb_sim_disk_name_set(&d->now, text, inode);
}

bool rb_sim_disk_inside(const char *directory, const char *text)
{
    const char *slash = strrchr(text, '/');
    if (strcmp(directory, ".") == 0) {
        return slash == NULL;
    }
    size_t len = strlen(directory);
    return slash != NULL && (size_t)(slash - text) == len && memcmp(text, directory, len) == 0;
}

bool rb_sim_disk_parent_exists(struct rb_sim_disk *d, const char *text)
{
    char parent[RB_DISK_NAME_MAX + 1];
    const char *slash = strrchr(text, '/');
    if (slash == NULL) {
        return true;
    }
    memcpy(parent, text, (size_t)(slash - text));
    parent[slash - text] = '\0';
    struct rb_sim_disk_inode *inode = rb_sim_disk_name_find(&d->now, parent);
    return inode != NULL && inode->directory;
}

void rb_sim_disk_sync_names(struct rb_sim_disk *d, const char *directory)
{
    uint32_t left = 0;
    for (uint32_t i = 0; i < d->journal_count; i++) {
        struct rb_sim_disk_change *change = &d->journal[i];
        if (!rb_sim_disk_inside(directory, change->text)) {
            d->journal[left++] = *change;
            continue;
        }
        rb_sim_disk_name_set(&d->stable, change->text, change->inode);
        if (change->inode != NULL) {
            rb_sim_disk_drop_inode(change->inode);
        }
    }
    d->journal_count = left;
}

static uint64_t own_bytes(const struct rb_sim_disk *d)
{
    uint64_t used = d->scratch_bytes;
    for (uint32_t i = 0; i < d->now.count; i++) {
        used += d->now.item[i].inode->held_bytes;
    }
    return used;
}

uint64_t rb_sim_disk_used_bytes(struct rb_sim_disk *d)
{
    uint64_t used = own_bytes(d);
    for (uint32_t i = 0; d->options.shares_capacity && i < JOINED_MAX; i++) {
        used += d->joined[i] == NULL || d->joined[i] == d ? 0 : own_bytes(d->joined[i]);
    }
    return used;
}

bool rb_sim_disk_space_for(struct rb_sim_disk *d, uint64_t more)
{
    return d->options.capacity_bytes == 0 ||
           rb_sim_disk_used_bytes(d) + more <= d->options.capacity_bytes;
}
