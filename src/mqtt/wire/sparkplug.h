/* sparkplug.h - what makes a server "Sparkplug aware" (Eclipse Sparkplug 3.0, section 10.1.4): it
 * retains birth messages as certificates, and gives death messages the time of their delivery. */
#pragma once

#include "base/out.h"

#define RB_SPARKPLUG_CERTIFICATES "$sparkplug.certificates."

enum rb_sparkplug { RB_SPARKPLUG_OTHER, RB_SPARKPLUG_BIRTH, RB_SPARKPLUG_DEATH };

enum rb_sparkplug rb_sparkplug_kind(struct rb_slice subject);
/** Adds a death message with its timestamp replaced. False: it is no protocol buffer. */
bool rb_sparkplug_stamp(struct rb_out *out, struct rb_slice body, uint64_t now_ms);
