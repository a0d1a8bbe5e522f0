/* parse_verbs.h - the verbs of the client protocol: the letters that tell them apart, and the part
 * of an operation that follows each. Only parse.c includes it. */
#pragma once

#include "proto/line.h"
#include "proto/parse.h"

enum rb_parse_state : uint8_t {
    STATE_START,
    STATE_VERB,
    STATE_GAP,
    STATE_BLANKS,
    STATE_ARGS,
    STATE_SKIP,
    STATE_PAYLOAD,
    STATE_FAILED,
};

enum verb {
    VERB_PUB,
    VERB_PING,
    VERB_PONG,
    VERB_HPUB,
    VERB_SUB,
    VERB_UNSUB,
    VERB_CONNECT,
    VERB_INFO,
    VERB_OK,
    VERB_ERR,
    VERB_NONE,
};

static const struct verb_info {
    char text[8];
    uint8_t len;
    uint8_t next; /* the state after the last letter */
    enum rb_op_kind kind;
} verbs[] = {
    [VERB_PUB] = { "PUB", 3, STATE_GAP, RB_OP_PUB },
    [VERB_PING] = { "PING", 4, STATE_SKIP, RB_OP_PING },
    [VERB_PONG] = { "PONG", 4, STATE_SKIP, RB_OP_PONG },
    [VERB_HPUB] = { "HPUB", 4, STATE_GAP, RB_OP_PUB },
    [VERB_SUB] = { "SUB", 3, STATE_GAP, RB_OP_SUB },
    [VERB_UNSUB] = { "UNSUB", 5, STATE_GAP, RB_OP_UNSUB },
    [VERB_CONNECT] = { "CONNECT", 7, STATE_BLANKS, RB_OP_CONNECT },
    [VERB_INFO] = { "INFO", 4, STATE_BLANKS, RB_OP_INFO },
    [VERB_OK] = { "+OK", 3, STATE_SKIP, RB_OP_OK },
    [VERB_ERR] = { "-ERR", 4, STATE_GAP, RB_OP_ERR },
};

/* The verb that a first letter stands for; the family of P is told apart by the second. */
static inline enum verb verb_of_first(uint8_t letter)
{
    switch (letter) {
    case 'P':
        return VERB_PUB;
    case 'H':
        return VERB_HPUB;
    case 'S':
        return VERB_SUB;
    case 'U':
        return VERB_UNSUB;
    case 'C':
        return VERB_CONNECT;
    case 'I':
        return VERB_INFO;
    case '+':
        return VERB_OK;
    case '-':
        return VERB_ERR;
    default:
        return VERB_NONE;
    }
}

static inline enum verb verb_of_second(uint8_t letter)
{
    switch (letter) {
    case 'U':
        return VERB_PUB;
    case 'I':
        return VERB_PING;
    case 'O':
        return VERB_PONG;
    default:
        return VERB_NONE;
    }
}
