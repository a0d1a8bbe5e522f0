/* bindings.h - which account of a hub each remote has bound to a local one (docs/internals/leafnodes.md).
 *
 * 1. Only a binding makes a name of one side mean an account of the other. The key of an account
 *    in operator mode means the same everywhere, unless a remote binds it to another.
 * 2. Bindings are one to one for each hub. Of two that share an account, that with equal names
 *    counts, else the first by name.
 * 3. A binding outlasts its link, so that an edge goes on serving its streams. It is not stored:
 *    after a start no stream leads without the hub.
 * 4. JetStream's records, stores and requests name an account by its *JetStream name*. At an edge
 *    that is the hub's name for it, unless the edge is known to have a JetStream of its own.
 * 5. Each shard reads an immutable list, which changes only in rb_bindings_refresh.
 */
#pragma once

#include "core/account/account.h"

/** Stands before the name of an account of the other side that is bound to none of this side. */
#define RB_UNBOUND_PREFIX "$LEAF:"
#define RB_BINDING_TEXT_MAX 256
#define RB_UNBOUND_NAME_MAX 1024
#define RB_LEAF_LOOP_PREFIX "$LDS."
#define RB_LINK_SUBJECT_MAX 32

struct rb_binding {
    uint64_t key; /* of the remote */
    char local[RB_BINDING_TEXT_MAX];
    char hub[RB_BINDING_TEXT_MAX];     /* its origin; empty: it has not accepted the login yet */
    char remote[RB_BINDING_TEXT_MAX];  /* empty: the link binds no names */
    char js_name[RB_BINDING_TEXT_MAX]; /* `remote`, unless the hub is an edge itself; empty: none */
    bool up;
    bool counts;  /* by invariant 2; set in the list */
    bool extends; /* it joins the system accounts, and carries the hub's JetStream */
};

/* Changes; any shard */

/** Adds or replaces the binding of a remote. One with an empty `local` removes it. */
void rb_bindings_set(struct rb_core *core, const struct rb_binding *binding);
/** Notes whether the server's meta group has its voters on this side of the leaf node links. */
void rb_bindings_set_own_jetstream(struct rb_core *core, bool own);
/** Takes the changes of all shards. True: there were some. */
bool rb_bindings_refresh(struct rb_core *core);
void rb_bindings_release(struct rb_bindings *bindings); /* NULL is allowed */

/* Names across a link */

/** Returns the shard's bindings one by one; NULL behind the last. */
const struct rb_binding *rb_binding_at(const struct rb_core *core, uint32_t index);
/** Finds the binding that counts for a name of this side (`local`) or of the hub; NULL: none. */
const struct rb_binding *rb_binding_find(const struct rb_core *core, struct rb_slice hub,
                                         struct rb_slice name, bool local);
/** True for a key that needs no binding (invariant 1). */
bool rb_binding_is_global(const struct rb_core *core, struct rb_slice hub, struct rb_slice name);
/** Returns a subject for one account of one server; with RB_LEAF_LOOP_PREFIX, that which its links announce. */
struct rb_slice rb_binding_subject(const char *prefix, const char *server_id, struct rb_slice name,
                                   char out[RB_LINK_SUBJECT_MAX]);
/** Returns the name with RB_UNBOUND_PREFIX; empty: it is too long. */
struct rb_slice rb_unbound_name(struct rb_slice name, char out[RB_UNBOUND_NAME_MAX]);

static inline bool rb_is_unbound_name(struct rb_slice name)
{
    return rb_slice_starts(name, RB_S(RB_UNBOUND_PREFIX));
}

/* JetStream names (invariant 4) */

/** Returns the hub with which a link has agreed on one JetStream; empty: none. */
struct rb_slice rb_bindings_js_hub(const struct rb_core *core);
/** True if a local account may get a JetStream name when a remote has logged in. */
bool rb_binding_is_awaited(const struct rb_core *core, struct rb_slice local);
/** Returns the JetStream name of a local account; empty: it has none. */
struct rb_slice rb_bindings_js_name(const struct rb_core *core, struct rb_slice local);
/** The reverse, perhaps in `out`. Without a binding it is an unbound name, which no client has. */
struct rb_slice rb_bindings_local_name(const struct rb_core *core, struct rb_slice js_name,
                                       char out[RB_UNBOUND_NAME_MAX]);
/** Returns the account of that local name, as rb_account_named. */
struct rb_account *rb_bindings_js_account(struct rb_core *core, struct rb_slice js_name);
/** The same for an account of the configuration, or an unbound one. NULL: it is neither. */
struct rb_account *rb_bindings_find_js_account(struct rb_core *core, struct rb_slice js_name);
