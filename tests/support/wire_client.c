/* wire_client.c - a client over a blocking socket (wire_client.h). */
#include "wire_client.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "limit.h"
#include "test.h"

struct wire_client *wire_client_dial(uint16_t port, const char *user, const char *pass,
                                     const char *more)
{
    struct wire_client *c = calloc(1, sizeof(*c));
    char text[512];
    assert_non_null(c);
    c->fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr_in addr = { .sin_family = AF_INET,
                                .sin_port = htons(port),
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    assert_int_equal(connect(c->fd, (struct sockaddr *)&addr, sizeof(addr)), 0);
    (void)snprintf(text, sizeof(text),
                   "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true,"
                   "\"user\":\"%s\",\"pass\":\"%s\"%s}\r\nPING\r\n",
                   user, pass, more);
    wire_client_say(c, text);
    return c;
}

void wire_client_say(struct wire_client *c, const char *text)
{
    assert_int_equal(write(c->fd, text, strlen(text)), (ssize_t)strlen(text));
}

void wire_client_expect(struct wire_client *c, const char *text, char *seen)
{
    char *found;
    while ((found = strstr(c->text, text)) == NULL) {
        struct pollfd pfd = { .fd = c->fd, .events = POLLIN };
        if (poll(&pfd, 1, LIMIT_MS) != 1) {
            fail_msg("\"%s\" did not come; there is: %s", text, c->text);
        }
        ssize_t got = read(c->fd, c->text + c->len, sizeof(c->text) - 1 - c->len);
        if (got <= 0) {
            fail_msg("\"%s\" did not come before the end; there is: %s", text, c->text);
        }
        c->len += (size_t)got;
        c->text[c->len] = '\0';
    }
    size_t taken = (size_t)(found - c->text) + strlen(text);
    if (seen != NULL) {
        memcpy(seen, c->text, taken);
        seen[taken] = '\0';
    }
    memmove(c->text, c->text + taken, c->len - taken + 1);
    c->len -= taken;
}

void wire_client_close(struct wire_client *c)
{
    (void)close(c->fd);
    free(c);
}

void expect_part(const char *text, const char *part)
{
    if (strstr(text, part) == NULL) {
        fail_msg("\"%s\" is not in: %s", part, text);
    }
}
