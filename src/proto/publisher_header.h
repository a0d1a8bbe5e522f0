/* publisher_header.h - the text of the header by which the server says who has published a message.
 *
 * Libraries differ in what they take for a line and a name. A *claim* is any line in which one of them could find this
 * header: in any letter case, between blanks, behind a bare CR or LF, or in the status line.
 */
#pragma once

#include "ringbus/slice.h"

#define RB_PUBLISHER_HEADER "Ringbus-Publisher"

bool rb_publisher_is_header_name(struct rb_slice name);
bool rb_publisher_has_claim(struct rb_slice block);
/** Copies a block without its claims to `out`, which has room for all of it. Returns the length. */
size_t rb_publisher_remove_claims(uint8_t *out, struct rb_slice block);
/** True if each library reads a line that is added to the block, and reads it alike. */
bool rb_publisher_block_is_sound(struct rb_slice block);
