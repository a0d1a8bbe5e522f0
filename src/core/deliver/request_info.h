/* request_info.h - who has sent a request that an import or another server passes on. */
#pragma once

#include "core/account/account.h"
#include "core/msg.h"

#define RB_REQUEST_INFO RB_S("Nats-Request-Info")

/** Returns the value of that header; empty: the request has none, or its headers are malformed. */
struct rb_slice rb_request_info(const struct rb_msg *msg);
/**
 * True if an import has brought the request from another account into `account`. A nats-server imports all of its
 * clients' requests to JetStream into the system account, whose rights they must not get.
 */
bool rb_request_is_imported(const struct rb_account *account, const struct rb_msg *msg);
