/* xml.h - reads the documents with which S3 and STS answer, such as an error or a page of a list. Any bytes may be given. */
#pragma once

#include "ringbus/slice.h"

#define RB_S3_KEY_MAX 1025 /* S3's limit, and a NUL */
#define RB_S3_TOKEN_MAX 4096

/** Reads the first element that begins with `tag`. False: as below. */
bool rb_s3_read_text(struct rb_slice reply, struct rb_slice tag, char *text, size_t cap);

/** A text is empty if it is absent, malformed or too long. It may have any bytes. */
struct rb_s3_error {
    char code[64], message[1024];
};

/** False: the reply is no error document, and both texts are empty. */
bool rb_s3_read_error(struct rb_slice reply, struct rb_s3_error *error);

struct rb_s3_page {
    struct rb_slice rest;
    char token[RB_S3_TOKEN_MAX]; /* asks for the next page; empty: this is the last */
};

/** False: the reply is no whole page, or one of its keys cannot be read. `page` borrows the reply. */
bool rb_s3_read_page(struct rb_slice reply, struct rb_s3_page *page);
/** False: the page has no more keys. */
bool rb_s3_next_key(struct rb_s3_page *page, char key[RB_S3_KEY_MAX]);
