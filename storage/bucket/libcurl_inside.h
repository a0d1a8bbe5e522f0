/* libcurl_inside.h - the functions of libcurl, which rb_s3_load() finds: rb_curl.easy_init is curl_easy_init. */
#pragma once

#define CURL_DISABLE_TYPECHECK
#include <curl/curl.h>

// clang-format off
#define RB_CURL_FUNCTIONS(EACH)                                                                    \
    EACH(global_init) EACH(getdate) EACH(slist_append) EACH(slist_free_all)                        \
    EACH(easy_init) EACH(easy_setopt) EACH(easy_getinfo) EACH(easy_strerror) EACH(easy_cleanup)    \
    EACH(multi_init) EACH(multi_setopt) EACH(multi_add_handle) EACH(multi_remove_handle)           \
    EACH(multi_perform) EACH(multi_info_read) EACH(multi_poll) EACH(multi_wakeup) EACH(multi_cleanup)
// clang-format on
#define RB_CURL_MEMBER(name) __typeof__(curl_##name) *(name);

extern struct rb_curl {
    RB_CURL_FUNCTIONS(RB_CURL_MEMBER)
} rb_curl;

#define RB_CURL_SET(easy, option, value)                                                           \
    (rb_curl.easy_setopt(easy, CURLOPT_##option, value) == CURLE_OK)
