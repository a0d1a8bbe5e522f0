/* own.c - the messages that the server itself publishes, each as an answer or as a request (answer.h). */
#include "core/deliver/answer.h"
#include "core/deliver/deliver.h"

static inline struct rb_msg own_msg(const struct rb_account *account, uint8_t flags,
                                    struct rb_slice subject, struct rb_slice reply,
                                    uint32_t header_len, struct rb_slice payload)
{
    return (struct rb_msg){ .subject = subject,
                            .reply = reply,
                            .payload = payload,
                            .header_len = header_len,
                            .flags = flags,
                            .origin = { .shard = (uint8_t)account->core->options.shard_index },
                            .published_ns = account->core->now_ns };
}

bool rb_account_deliver(struct rb_account *account, struct rb_slice to, struct rb_slice subject,
                        struct rb_slice reply, uint32_t header_len, struct rb_slice payload,
                        uint32_t feeder)
{
    struct rb_msg msg = own_msg(account, RB_MSG_ANSWER, to, reply, header_len, payload);
    msg.shown = subject;
    msg.origin.feeder = feeder;
    return rb_deliver_publish(account, &msg);
}

bool rb_account_publish(struct rb_account *account, struct rb_slice subject, struct rb_slice reply,
                        uint32_t header_len, struct rb_slice payload)
{
    return rb_account_deliver(account, subject, RB_S(""), reply, header_len, payload, 0);
}

bool rb_account_request(struct rb_account *account, struct rb_slice subject, struct rb_slice reply,
                        uint32_t header_len, struct rb_slice payload)
{
    const struct rb_msg msg = own_msg(account, 0, subject, reply, header_len, payload);
    return rb_deliver_publish(account, &msg);
}

bool rb_account_ack(struct rb_account *account, struct rb_slice to, uint32_t header_len,
                    struct rb_slice payload)
{
    const struct rb_msg msg =
        own_msg(account, rb_answer_flags(to), to, RB_S(""), header_len, payload);
    return rb_deliver_publish(account, &msg);
}
