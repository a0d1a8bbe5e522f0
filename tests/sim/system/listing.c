/* listing.c - lists the keys of a bucket as nats.go does (uploads.h, rule 2). After a jump of the consumer's sequence it
 * makes another consumer behind its last message, and it is done when it has as many messages as were pending at first.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "uploads.h"

/* The rate limit makes a listing last longer than a change of leader. */
static void make_consumer(struct world *w, const char *policy, uint64_t start_seq)
{
    struct listing *listing = &w->uploads->listing;
    const uint32_t number = ++listing->consumer_count;
    listing->consumer_seq = 0;
    sim_client_say(&w->servers[listing->host].client, "SUB list.%u %u\r\n", number,
                   SID_LISTING + number);
    uploads_ask(
        w, listing->host, "CONSUMER.CREATE." UPLOADS_STREAM,
        "{\"stream_name\":\"" UPLOADS_STREAM "\",\"config\":{\"deliver_subject\":\"list.%u\","
        "\"deliver_policy\":\"%s\",\"opt_start_seq\":%" PRIu64 ",\"filter_subject\":\"b.>\","
        "\"ack_policy\":\"none\",\"flow_control\":true,\"idle_heartbeat\":5000000000,"
        "\"mem_storage\":true,\"rate_limit_bps\":80000}}",
        number, policy, start_seq);
}

static void unsubscribe(struct world *w)
{
    const struct listing *listing = &w->uploads->listing;
    sim_client_unsubscribe(&w->servers[listing->host].client, SID_LISTING + listing->consumer_count,
                           0);
}

void listing_begin(struct world *w, uint32_t host)
{
    struct listing *listing = &w->uploads->listing;
    *listing =
        (struct listing){ .host = host, .consumer_count = listing->consumer_count, .runs = true };
    make_consumer(w, "last_per_subject", 0);
}

static void finish(struct world *w)
{
    struct listing *listing = &w->uploads->listing;
    unsubscribe(w);
    listing->runs = false;
    w->totals->listings++;
    if (memchr(listing->found, false, sizeof(listing->found)) != NULL) {
        seed_fail(&w->seed, "a listing ends without an error, and lacks keys");
    }
}

void listing_take(struct world *w, const struct sim_op *reply)
{
    struct listing *listing = &w->uploads->listing;
    uint64_t stream_seq, consumer_seq;
    uint32_t key;
    if (!listing->runs || reply->sid != SID_LISTING + listing->consumer_count) {
        return;
    }
    if (reply->is_status) {
        if (reply->reply_to[0] != '\0') {
            sim_client_say(&w->servers[listing->host].client, "PUB %s 0\r\n\r\n", reply->reply_to);
        }
    } else if (sscanf(reply->subject, "b.%u", &key) != 1 || key >= LISTED_KEYS ||
               sscanf(reply->reply_to, "$JS.ACK.%*[^.].%*[^.].%*u.%" SCNu64 ".%" SCNu64,
                      &stream_seq, &consumer_seq) != 2) {
        seed_fail(&w->seed, "a listing gets %s with %s", reply->subject, reply->reply_to);
    } else if (consumer_seq != listing->consumer_seq + 1) {
        unsubscribe(w);
        make_consumer(w, "by_start_sequence", listing->stream_seq + 1);
    } else {
        listing->consumer_seq = consumer_seq;
        listing->stream_seq = stream_seq;
        listing->found[key] = true;
        if (++listing->message_count == LISTED_KEYS) {
            finish(w);
        }
    }
}
