/* Short names of servers, as nats-server makes them. */
#include "proto/node_hash.h"
#include "test.h"

TEST(names_are_shortened)
{
    char hash[RB_NODE_HASH_LEN + 1];
    (void)state;
    rb_node_hash(RB_S("two"), hash);
    assert_string_equal(hash, "1AI6sQoe"); /* nats-server 2.15.3, in "$SYS.LATENCY.M2.<hash>" */
}
