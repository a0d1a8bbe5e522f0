/* text.c - see text.h. */
#include "server/text/text.h"

#include <stdio.h>

static const char *format_bytes(int64_t bytes, const char *suffix, char out[RB_BYTES_TEXT_MAX])
{
    static const char units[] = "KMGTPE";
    double rest = (double)bytes;
    int unit = -1;
    while (rest >= 1024 && unit < 5) {
        rest /= 1024;
        unit++;
    }
    if (unit < 0) {
        (void)snprintf(out, RB_BYTES_TEXT_MAX, "%lld B", (long long)bytes);
    } else {
        (void)snprintf(out, RB_BYTES_TEXT_MAX, "%.2f %c%s", rest, units[unit], suffix);
    }
    return out;
}

const char *rb_text_bytes(int64_t bytes, char out[RB_BYTES_TEXT_MAX])
{
    return format_bytes(bytes, "B", out);
}

const char *rb_text_binary_bytes(int64_t bytes, char out[RB_BYTES_TEXT_MAX])
{
    return format_bytes(bytes, "iB", out);
}

const char *rb_uptime_text(uint64_t ns, char out[RB_UPTIME_TEXT_MAX])
{
    unsigned long long total = ns / RB_SECOND_NS;
    unsigned long long s = total % 60, m = total / 60 % 60, h = total / 3600 % 24;
    unsigned long long d = total / 86400 % 365, y = total / 86400 / 365;
    if (y > 0) {
        (void)snprintf(out, RB_UPTIME_TEXT_MAX, "%lluy%llud%lluh%llum%llus", y, d, h, m, s);
    } else if (d > 0) {
        (void)snprintf(out, RB_UPTIME_TEXT_MAX, "%llud%lluh%llum%llus", d, h, m, s);
    } else if (h > 0) {
        (void)snprintf(out, RB_UPTIME_TEXT_MAX, "%lluh%llum%llus", h, m, s);
    } else if (m > 0) {
        (void)snprintf(out, RB_UPTIME_TEXT_MAX, "%llum%llus", m, s);
    } else {
        (void)snprintf(out, RB_UPTIME_TEXT_MAX, "%llus", s);
    }
    return out;
}

const char *rb_rtt_text(uint64_t ns, char out[RB_DURATION_TEXT_MAX])
{
    return rb_duration_text((int64_t)(ns > 1000 && ns < 1000000 ? ns / 1000 * 1000 : ns), out);
}
