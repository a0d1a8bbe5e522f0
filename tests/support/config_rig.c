/* config_rig.c - loads texts, and expects them to be accepted or refused. */
#include "config_rig.h"

#include <string.h>

#include "server/config/config.h"
#include "test.h"

/* Every configuration that a test loads; freed at its end. */
#define LOADED_MAX 64

static struct rb_config loaded[LOADED_MAX];

static size_t loaded_count;

int give_back(void **state)
{
    (void)state;
    while (loaded_count > 0) {
        rb_config_deinit(&loaded[--loaded_count]);
    }
    return 0;
}

struct rb_config load(const char *text)
{
    assert_true(loaded_count < LOADED_MAX);
    struct rb_config *config = &loaded[loaded_count];
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(config);
    if (rb_config_load_text(config, "t.conf", rb_slice_text(text), error) != RB_OK) {
        fail_msg("'%s' is refused: %s", text, error);
    }
    loaded_count++;
    assert_string_equal(error, "");
    return *config;
}

void expect_error(const char *text, const char *wanted)
{
    static struct rb_config config, before;
    char error[RB_CONFIG_ERROR_MAX] = "";
    rb_config_defaults(&config);
    before = config;
    enum rb_err err = rb_config_load_text(&config, "t.conf", rb_slice_text(text), error);
    if (err != RB_ERR_INVALID || strcmp(error, wanted) != 0) {
        fail_msg("'%s' gives '%s', not '%s'", text, error, wanted);
    }
    assert_memory_equal(&config, &before, sizeof(config));
}
