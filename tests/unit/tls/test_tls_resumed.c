/* test_tls_resumed.c - two machines that are resumed from one snapshot draw different secrets.
 *
 * A child process stands for each. It keeps its parent's process id, by which OpenSSL would notice the
 * fork, and its kernel repeats its random bytes.
 */
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <openssl/rand.h>

#include "ringbus/env.h"
#include "test.h"
#include "tls/tls.h"

#define DRAWN_BYTES 32
#define HELLO_RANDOM_AT 11

struct drawn {
    uint8_t nonce[DRAWN_BYTES], hello[DRAWN_BYTES], key[DRAWN_BYTES];
};

static bool resumed; /* else the next two do what the C library's do */

__attribute__((visibility("default"))) pid_t getpid(void)
{
    return resumed ? INT32_MAX /* no process has it */ : (pid_t)syscall(SYS_getpid);
}

ssize_t getrandom(void *out, size_t len, unsigned flags)
{
    if (!resumed) {
        return syscall(SYS_getrandom, out, len, flags);
    }
    memset(out, 7, len);
    return (ssize_t)len;
}

static bool take_hello(void *ctx, const uint8_t *bytes, size_t len)
{
    memcpy(ctx, bytes + HELLO_RANDOM_AT, DRAWN_BYTES);
    return true;
}

static bool draw(struct rb_env *env, struct rb_tls_context *context, struct drawn *out)
{
    struct rb_tls *tls = NULL;
    struct rb_slice in = RB_S("");
    env->entropy(env->ctx, out->nonce, DRAWN_BYTES);
    const bool ok = rb_tls_create(context, &tls) == RB_OK &&
                    rb_tls_handshake(tls, &in, take_hello, out->hello) == RB_TLS_MORE &&
                    RAND_priv_bytes(out->key, DRAWN_BYTES) == 1;
    rb_tls_destroy(tls);
    return ok;
}

TEST(nonces_randoms_and_keys_differ)
{
    const struct rb_tls_options options = { .client = true, .insecure = true };
    struct rb_tls_context *context = NULL;
    struct rb_env env;
    char error[256];
    struct drawn *drawn =
        mmap(NULL, 2 * sizeof(*drawn), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    resumed = true;
    rb_env_init_system(&env);
    assert_int_equal(rb_tls_context_create(&options, &context, error, sizeof(error)), RB_OK);
    assert_true(drawn != MAP_FAILED && draw(&env, context, drawn));
    for (int i = 0; i < 2; i++) {
        int status = -1;
        for (const uint64_t before = env.wall_ns(env.ctx); env.wall_ns(env.ctx) == before;) {
        }
        const pid_t child = fork();
        if (child == 0) {
            _exit(!draw(&env, context, &drawn[i]));
        }
        assert_true(waitpid(child, &status, 0) == child && status == 0);
    }
    assert_memory_not_equal(drawn[0].nonce, drawn[1].nonce, DRAWN_BYTES);
    assert_memory_not_equal(drawn[0].hello, drawn[1].hello, DRAWN_BYTES);
    assert_memory_not_equal(drawn[0].key, drawn[1].key, DRAWN_BYTES);
    rb_tls_context_release(context);
}
