/* tenants.c - see tenants.h. The JWTs have the fields that nsc gives them. */
#include "tenants.h"

#include <errno.h>
#include <sodium.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/stat.h>
#include <unistd.h>

#include "auth/nkey.h"
#include "net.h"
#include "probe.h"

#define TOKEN_MAX 1024
#define BASE64 sodium_base64_VARIANT_URLSAFE_NO_PADDING
#define HEADER "eyJ0eXAiOiJKV1QiLCJhbGciOiJlZDI1NTE5LW5rZXkifQ."
#define SYSTEM RB_TENANTS /* the number of the system account */
#define INFLIGHT 64
#define REST_NS 1000000000u

/* Tokens */

struct pair {
    uint8_t secret[crypto_sign_SECRETKEYBYTES];
    char name[RB_NKEY_PUBLIC_LEN + 1];
};

static struct pair pair_of(enum rb_nkey_kind kind, uint32_t index)
{
    const uint32_t seed[crypto_sign_SEEDBYTES / 4] = { kind, index };
    uint8_t key[crypto_sign_PUBLICKEYBYTES];
    struct pair pair;
    if (sodium_init() < 0 ||
        crypto_sign_seed_keypair(key, pair.secret, (const uint8_t *)seed) != 0) {
        rb_load_die("libsodium makes no key");
    }
    rb_nkey_encode_public(kind, key, pair.name);
    return pair;
}

static void sign(const struct pair *pair, const char *text, char out[RB_NKEY_SIGNATURE_LEN + 1])
{
    uint8_t signature[crypto_sign_BYTES];
    (void)crypto_sign_detached(signature, NULL, (const uint8_t *)text, strlen(text), pair->secret);
    rb_nkey_encode_signature(signature, out);
}

static void issue(const struct pair *issuer, const struct pair *subject, const char *nats,
                  char token[TOKEN_MAX])
{
    char claims[TOKEN_MAX / 4 * 3 - 128], signature[RB_NKEY_SIGNATURE_LEN + 1];
    (void)snprintf(claims, sizeof(claims),
                   "{\"jti\":\"%.52s\",\"iat\":1700000000,\"iss\":\"%s\",\"name\":\"%.8s\","
                   "\"sub\":\"%s\",\"nats\":{%s,\"version\":2}}",
                   subject->name, issuer->name, subject->name, subject->name, nats);
    memcpy(token, HEADER, sizeof(HEADER));
    (void)sodium_bin2base64(token + strlen(HEADER), TOKEN_MAX - strlen(HEADER),
                            (const uint8_t *)claims, strlen(claims), BASE64);
    sign(issuer, token, signature);
    (void)snprintf(token + strlen(token), TOKEN_MAX - strlen(token), ".%s", signature);
}

/* Files */

__attribute__((format(printf, 1, 2))) static FILE *create(const char *format, ...)
{
    char path[4096];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(path, sizeof(path), format, args);
    va_end(args);
    FILE *file = fopen(path, "w");
    if (file == NULL) {
        rb_load_die("%s: %s", path, strerror(errno));
    }
    return file;
}

static void finish(FILE *file)
{
    if (fclose(file) != 0) {
        rb_load_die("writing a JWT: %s", strerror(errno));
    }
}

void rb_tenants_write(const char *directory)
{
    const struct pair root = pair_of(RB_NKEY_OPERATOR, 0);
    char token[TOKEN_MAX], path[4096];
    (void)snprintf(path, sizeof(path), "%s/jwt", directory);
    (void)mkdir(path, 0700);
    FILE *config = create("%s/operator.conf", directory),
         *preload = create("%s/preload.conf", directory);
    issue(&root, &root, "\"type\":\"operator\"", token);
    fprintf(config, "operator: %s\nsystem_account: %s\n", token,
            pair_of(RB_NKEY_ACCOUNT, SYSTEM).name);
    finish(config);
    fprintf(preload, "resolver_preload {\n");
    for (uint32_t i = 0; i <= SYSTEM; i++) {
        const struct pair account = pair_of(RB_NKEY_ACCOUNT, i);
        issue(&root, &account,
              "\"limits\":{\"subs\":-1,\"data\":-1,\"payload\":-1,\"imports\":-1,\"exports\":-1,"
              "\"wildcards\":true,\"conn\":-1,\"leaf\":-1},"
              "\"default_permissions\":{\"pub\":{},\"sub\":{}},\"authorization\":{},\"type\":"
              "\"account\"",
              token);
        FILE *own = create("%s/%s.jwt", path, account.name);
        fputs(token, own);
        finish(own);
        fprintf(preload, "%s: %s\n", account.name, token);
    }
    fprintf(preload, "}\n");
    finish(preload);
}

/* Logins */

/* Each is made before its first measurement. */
static struct user {
    struct pair pair;
    char token[TOKEN_MAX];
} users[RB_TENANTS];

static const struct user *user_of(uint32_t index)
{
    struct user *user = &users[index];
    if (user->token[0] == '\0') {
        const struct pair account = pair_of(RB_NKEY_ACCOUNT, index);
        user->pair = pair_of(RB_NKEY_USER, index);
        issue(&account, &user->pair,
              "\"pub\":{},\"sub\":{},\"subs\":-1,\"data\":-1,\"payload\":-1,\"type\":\"user\"",
              user->token);
    }
    return user;
}

void rb_tenants_login(uint32_t index, const char *nonce, char *out, size_t cap)
{
    const struct user *user = user_of(index);
    char signature[RB_NKEY_SIGNATURE_LEN + 1];
    sign(&user->pair, nonce, signature);
    (void)snprintf(out, cap, ",\"jwt\":\"%s\",\"sig\":\"%s\"", user->token, signature);
}

static void log_all_in(const struct rb_load *load)
{
    static struct rb_client clients[RB_TENANTS];
    struct epoll_event events[INFLIGHT];
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    for (uint32_t started = 0, done = 0; done < RB_TENANTS; rb_load_check_deadline(load)) {
        for (; started < RB_TENANTS && started - done < INFLIGHT; started++) {
            rb_net_start_one(load, epoll, &clients[started], started);
        }
        int count = epoll_wait(epoll, events, INFLIGHT, 100);
        for (int i = 0; i < count; i++) {
            uint32_t index = events[i].data.u32;
            if (rb_net_step_one(load, &load->publisher, &clients[index], index)) {
                rb_net_reset(&clients[index]);
                done++;
            }
        }
    }
    close(epoll);
}

void rb_load_tenants(const struct rb_load *load)
{
    struct rb_client first;
    if (load->command == NULL || load->command[0] == NULL) {
        rb_load_die("%s needs the server's command after --", load->scenario);
    }
    for (uint32_t i = 0; i < RB_TENANTS; i++) {
        (void)user_of(i);
    }
    uint64_t start_ns = rb_probe_now_ns();
    pid_t pid = rb_load_start_server(load);
    rb_load_await_info(load, pid);
    rb_client_open(load, &first);
    uint64_t first_ns = rb_probe_now_ns() - start_ns, first_bytes = rb_probe_rss_bytes(pid);
    log_all_in(load);
    uint64_t all_ns = rb_probe_now_ns() - start_ns;
    rb_probe_sleep_until(rb_probe_now_ns() + REST_NS);
    rb_load_print_head(load);
    printf(",\"first_ms\":%.1f,\"first_rss_kib\":%llu,\"all_ms\":%.0f,\"all_cpu_ms\":%.0f,\"all_"
           "rss_kib\":%llu}\n",
           (double)first_ns / 1e6, (unsigned long long)first_bytes / 1024, (double)all_ns / 1e6,
           (double)rb_probe_cpu_ns(pid) / 1e6, (unsigned long long)rb_probe_rss_bytes(pid) / 1024);
    rb_client_close(&first);
    rb_load_stop_server(pid);
}
