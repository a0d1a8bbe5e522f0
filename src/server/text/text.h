/* text.h - sizes and times as nats-server shows them to people. */
#pragma once

#include <stdint.h>

#include "base/duration.h"

#define RB_BYTES_TEXT_MAX 32
/** "512 B", "1.50 KB", "10.00 GB": steps of 1024. */
const char *rb_text_bytes(int64_t bytes, char out[RB_BYTES_TEXT_MAX]);
/** The same with the dashboard's units: "1.50 KiB". */
const char *rb_text_binary_bytes(int64_t bytes, char out[RB_BYTES_TEXT_MAX]);

#define RB_UPTIME_TEXT_MAX 48
/** "1y2d3h4m5s": smaller units always follow larger ones. */
const char *rb_uptime_text(uint64_t ns, char out[RB_UPTIME_TEXT_MAX]);
/** As rb_duration_text(), but below a millisecond in whole microseconds. */
const char *rb_rtt_text(uint64_t ns, char out[RB_DURATION_TEXT_MAX]);
