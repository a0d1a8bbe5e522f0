/* The command line: Go's rules for flags, what each flag sets, what is refused. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cluster/members/options.h"
#include "server/config/config.h"
#include "test.h"

#define WORDS_MAX 24

static struct rb_config config;
static char output[16384];

/** Parses a command line given as words with single blanks between them. */
static enum rb_args_action parse(const char *line)
{
    static char words[512];
    char *argv[WORDS_MAX + 1] = { 0 }, *rest = NULL;
    int argc = 0;
    snprintf(words, sizeof(words), "%s", line);
    for (char *word = strtok_r(words, " ", &rest); word != NULL;
         word = strtok_r(NULL, " ", &rest)) {
        assert_true(argc < WORDS_MAX);
        argv[argc++] = strcmp(word, "''") == 0 ? word + 2 : word;
    }
    rb_config_deinit(&config);
    rb_config_defaults(&config);
    memset(output, 'x', sizeof(output) - 1);
    return rb_args_parse(&config, argc, argv, output, sizeof(output));
}

static void expect(const char *line, enum rb_args_action action, const char *wanted)
{
    enum rb_args_action got = parse(line);
    if (got != action || strcmp(output, wanted) != 0) {
        fail_msg("'%s' gives %d '%s', not %d '%s'", line, (int)got, output, (int)action, wanted);
    }
}

static void expect_bad(const char *line, const char *wanted)
{
    expect(line, RB_ARGS_BAD_FLAG, wanted);
    assert_non_null(strstr(output + strlen(output) + 1, "Usage: ringbus [options]"));
}

TEST(nothing_given_means_defaults)
{
    (void)state;
    struct rb_config defaults;
    rb_config_defaults(&defaults);
    expect("ringbus", RB_ARGS_RUN, "");
    assert_true(config.policy->sealed);
    rb_config_deinit(&config);
    assert_memory_equal(&config, &defaults, sizeof(config));
    expect("ringbus --", RB_ARGS_RUN, "");
}

TEST(every_flag_has_its_effect)
{
    (void)state;
    expect("bin/ringbus -a h --port=5 -n n1 -client_advertise a:6 -P p -l l -D -V -T=false "
           "-logtime_utc -max_traced_msg_len 9",
           RB_ARGS_RUN, "");
    assert_string_equal(config.host, "h");
    assert_int_equal(config.port, 5);
    assert_string_equal(config.server_name, "n1");
    assert_string_equal(config.client_advertise, "a:6");
    assert_string_equal(config.pid_file, "p");
    assert_string_equal(config.log_file, "l");
    assert_true(config.debug && config.trace && config.logtime_utc);
    assert_false(config.logtime);
    assert_int_equal(config.max_traced_msg_bytes, 9);
    expect("ringbus --user u --pass w -shards 2", RB_ARGS_RUN, "");
    assert_string_equal(config.user, "u");
    assert_string_equal(config.pass, "w");
    assert_int_equal(config.shards, 2);
    expect("ringbus --auth t", RB_ARGS_RUN, "");
    assert_string_equal(config.token, "t");
}

TEST(aliases)
{
    (void)state;
    expect("ringbus --addr a1 --net a2 -server_name s -pid p -log l -DVV", RB_ARGS_RUN, "");
    assert_string_equal(config.host, "a2");
    assert_string_equal(config.server_name, "s");
    assert_string_equal(config.pid_file, "p");
    assert_string_equal(config.log_file, "l");
    assert_true(config.debug && config.trace);
    expect("ringbus -VV", RB_ARGS_RUN, "");
    assert_true(config.trace && config.trace_verbose && !config.debug);
    expect("ringbus -DV", RB_ARGS_RUN, "");
    assert_true(config.debug && config.trace && !config.trace_verbose);
    expect("ringbus -DVV", RB_ARGS_RUN, "");
    assert_true(config.debug && config.trace && config.trace_verbose);
}

TEST(values_may_begin_with_a_dash)
{
    (void)state;
    expect("ringbus -p -1", RB_ARGS_RUN, "");
    assert_int_equal(config.port, -1);
    expect("ringbus -p 0x10", RB_ARGS_RUN, "");
    assert_int_equal(config.port, 16);
    expect("ringbus -p 010", RB_ARGS_RUN, "");
    assert_int_equal(config.port, 8);
    expect("ringbus -p 0", RB_ARGS_RUN, "");
    assert_int_equal(config.port, 4222);
}

TEST(booleans_take_values_with_an_equals_sign_only)
{
    (void)state;
    expect("ringbus -D=false -V=T", RB_ARGS_RUN, "");
    assert_false(config.debug);
    assert_true(config.trace);
    expect("ringbus -D true", RB_ARGS_EXIT_FAIL, "ringbus: unrecognized command: \"true\"\n");
    expect_bad("ringbus -D=maybe", "invalid boolean value \"maybe\" for -D: parse error\n");
    expect_bad("ringbus -D=", "invalid boolean value \"\" for -D: parse error\n");
}

TEST(bad_flags_show_the_usage)
{
    (void)state;
    expect_bad("ringbus -foo", "flag provided but not defined: -foo\n");
    expect_bad("ringbus --foo=1", "flag provided but not defined: -foo\n");
    expect_bad("ringbus -p", "flag needs an argument: -p\n");
    expect_bad("ringbus -p abc", "invalid value \"abc\" for flag -p: parse error\n");
    expect_bad("ringbus -p ''", "invalid value \"\" for flag -p: parse error\n");
    expect_bad("ringbus -p 99999999999999999999",
               "invalid value \"99999999999999999999\" for flag -p: value out of range\n");
    expect_bad("ringbus ---p", "bad flag syntax: ---p\n");
    expect_bad("ringbus -=", "bad flag syntax: -=\n");
}

TEST(words_after_the_flags)
{
    (void)state;
    expect("ringbus foo -p 1", RB_ARGS_EXIT_FAIL, "ringbus: unrecognized command: \"foo\"\n");
    expect("ringbus -", RB_ARGS_EXIT_FAIL, "ringbus: unrecognized command: \"-\"\n");
    assert_int_equal(parse("ringbus help"), RB_ARGS_EXIT_OK);
    assert_non_null(strstr(output, "Usage: ringbus [options]"));
    assert_int_equal(parse("nats-server -help"), RB_ARGS_EXIT_OK);
    assert_non_null(strstr(output, "Usage: nats-server [options]"));
}

TEST(versions)
{
    (void)state;
    static const char own[] = "ringbus: v" RB_VERSION " (compatible with nats-server v2.15.4)\n";
    static const char other[] = "nats-server: v2.15.4\nringbus: v" RB_VERSION "\n";
    expect("ringbus -v", RB_ARGS_EXIT_OK, own);
    expect("ringbus version", RB_ARGS_EXIT_OK, own);
    expect("ringbus -c none.conf --version", RB_ARGS_EXIT_OK, own);
    expect("usr/bin/nats-server -v", RB_ARGS_EXIT_OK, other);
    expect("ringbus -v=false", RB_ARGS_RUN, "");
}

TEST(flags_of_the_cluster)
{
    expect("ringbus --cluster nats://u:p%40@h:-1 --routes nats://a:1,nats://x:y@b:2 --cluster_name "
           "n --cluster_advertise c:3 --no_advertise --connect_retries 4",
           RB_ARGS_RUN, "");
    const struct rb_cluster_options *cluster = config.lists->cluster;
    assert_true(cluster->set && cluster->no_advertise);
    assert_string_equal(cluster->host, "h");
    assert_int_equal(cluster->port, -1);
    assert_string_equal(cluster->user, "u");
    assert_string_equal(cluster->pass, "p@");
    assert_int_equal(cluster->route_count, 2);
    assert_string_equal(cluster->routes[1].pass, "y");
    assert_string_equal(cluster->name, "n");
    assert_string_equal(cluster->advertise, "c:3");
    assert_int_equal(cluster->connect_retries, 4);
    expect("ringbus --cluster_listen nats://:5", RB_ARGS_RUN, "");
    assert_string_equal(config.lists->cluster->host, "0.0.0.0");
    expect("ringbus -no_advertise=false --cluster_name n", RB_ARGS_RUN, "");
    assert_false(config.lists->cluster->set || config.lists->cluster->no_advertise);
}

TEST(flags_of_the_cluster_that_are_refused)
{
    static const struct {
        const char *flags, *problem;
    } rows[] = {
        { "--routes nats://h:1", "solicited routes require cluster capabilities, e.g. --cluster" },
        { "--cluster '' --routes nats://h:1",
          "solicited routes require cluster capabilities, e.g. --cluster" },
        { "--cluster nats://u@h:5", "expected cluster password to be set" },
        { "--cluster nats://u:secret@h:x",
          "error parsing cluster url [\"nats://u:[REDACTED]@h:x\"]: it needs a host and a port, as "
          "in nats://host:6222" },
        { "--cluster nats://h:5 --routes nats://a:1,nats://u:secret@h",
          "error parsing route url [\"nats://u:[REDACTED]@h\"]: it needs a host and a port, as in "
          "nats://host:6222" },
        { "--cluster nats://h:5 --cluster_name _", "cluster name is reserved" },
        { "--cluster nats://h:5 -js", "jetstream cluster requires `server_name` to be set" },
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char line[256], wanted[256];
        snprintf(line, sizeof(line), "ringbus %s", rows[i].flags);
        snprintf(wanted, sizeof(wanted), "ringbus: %s\n", rows[i].problem);
        expect(line, RB_ARGS_EXIT_FAIL, wanted);
    }
}

TEST(flags_of_the_cluster_come_over_the_file)
{
    char path[] = "/tmp/ringbus-args-XXXXXX", line[256], error[RB_CONFIG_ERROR_MAX];
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    dprintf(fd,
            "cluster {name: f, listen: \"h:5\", authorization {user: a, pass: b}, pool_size: 2\n"
            "routes: [\"nats://h:1\", \"nats://h:2\"]}");
    close(fd);
    snprintf(line, sizeof(line), "ringbus -c %s --routes nats://h:3", path);
    expect(line, RB_ARGS_RUN, "");
    assert_int_equal(config.lists->cluster->route_count, 1);
    assert_int_equal(config.lists->cluster->routes[0].port, 3);
    assert_string_equal(config.lists->cluster->user, "a");
    snprintf(line, sizeof(line), "ringbus -c %s --cluster nats://g:6", path);
    expect(line, RB_ARGS_RUN, "");
    struct rb_config again;
    assert_int_equal(rb_config_reload(&config, &again, error), RB_OK);
    const struct rb_cluster_options *both[] = { config.lists->cluster, again.lists->cluster };
    for (size_t i = 0; i < 2; i++) {
        assert_string_equal(both[i]->host, "g");
        assert_int_equal(both[i]->port, 6);
        assert_null(both[i]->user); /* the URL has none, so there is none */
        assert_null(both[i]->pass);
        assert_string_equal(both[i]->name, "f");
        assert_int_equal(both[i]->pool_size, 2);
        assert_int_equal(both[i]->route_count, 2);
    }
    rb_config_deinit(&again);
    snprintf(line, sizeof(line), "ringbus -js -c %s --cluster ''", path);
    expect(line, RB_ARGS_RUN, "");
    assert_false(config.lists->cluster->set);
    unlink(path);
}

TEST(flags_of_jetstream)
{
    (void)state;
    expect("ringbus -p 1", RB_ARGS_RUN, "");
    assert_false(config.jetstream.enabled);
    assert_int_equal(config.jetstream.max_memory, -1);
    expect("ringbus -js -sd /tmp/x", RB_ARGS_RUN, "");
    assert_true(config.jetstream.enabled);
    assert_string_equal(config.jetstream.store_dir, "/tmp/x");
    expect("ringbus --jetstream=false --store_dir=/y", RB_ARGS_RUN, "");
    assert_false(config.jetstream.enabled);
    assert_string_equal(config.jetstream.store_dir, "/y");
}

TEST(flags_of_monitor_log_and_files)
{
    (void)state;
    expect("ringbus -m 8222 -s -r udp://h:1 -ports_file_dir d -log_size_limit 100", RB_ARGS_RUN,
           "");
    assert_int_equal(config.http_port, 8222);
    assert_true(config.syslog);
    assert_string_equal(config.remote_syslog, "udp://h:1");
    assert_string_equal(config.ports_file_dir, "d");
    assert_int_equal(config.log_size_limit, 100);
    expect("ringbus --http_port=-1", RB_ARGS_RUN, "");
    assert_int_equal(config.http_port, -1);
    expect("ringbus -ms 1", RB_ARGS_EXIT_FAIL, "ringbus: TLS cert and key required for HTTPS\n");
    expect("ringbus -m 1 -https_port 2", RB_ARGS_EXIT_FAIL,
           "ringbus: can't specify both HTTP (1) and HTTPs (2) ports\n");
}

TEST(tls_flags)
{
    (void)state;
    expect("ringbus -tls", RB_ARGS_EXIT_FAIL,
           "ringbus: TLS Server certificate must be present and valid\n");
    expect("ringbus -tlscert c", RB_ARGS_EXIT_FAIL,
           "ringbus: TLS Server private key must be present and valid\n");
    expect("ringbus -tlsverify", RB_ARGS_EXIT_FAIL,
           "ringbus: TLS Server certificate must be present and valid\n");
    expect("ringbus -tls=false -tlscert c", RB_ARGS_RUN, "");
    assert_false(config.lists->tls.set);
    assert_int_equal(parse("ringbus -tls -tlscert /no/c -tlskey /no/k"), RB_ARGS_EXIT_FAIL);
    assert_non_null(strstr(output, "/no/"));
    assert_int_equal(parse("ringbus -help_tls"), RB_ARGS_EXIT_OK);
    assert_non_null(strstr(output, "cert_file"));
}

TEST(signals_are_passed_on_before_the_file_is_read)
{
    (void)state;
    expect("ringbus -c /no/such --signal ldm=12*", RB_ARGS_SIGNAL, "ldm=12*");
    expect("ringbus -sl quit", RB_ARGS_SIGNAL, "quit");
    expect("ringbus -signal=reopen=/run/p.pid", RB_ARGS_SIGNAL, "reopen=/run/p.pid");
}

TEST(values_are_checked)
{
    (void)state;
    expect("ringbus -p 99999", RB_ARGS_EXIT_FAIL,
           "ringbus: port 99999 is not between -1 and 65535\n");
    expect("ringbus -shards 65", RB_ARGS_EXIT_FAIL, "ringbus: shards 65 is not between 1 and 64\n");
    expect("ringbus -shards 0", RB_ARGS_EXIT_FAIL, "ringbus: shards 0 is not between 1 and 64\n");
    expect("ringbus -client_advertise a:b", RB_ARGS_EXIT_FAIL,
           "ringbus: client_advertise \"a:b\" is not host:port\n");
    expect("ringbus -user u -auth t", RB_ARGS_EXIT_FAIL,
           "ringbus: Cannot have a user/pass and token\n");
}

/* ------------------------------------------------------------------ with a file */

static char path[] = "rb_test_args_XXXXXX";

static int make_file(void **state)
{
    (void)state;
    int fd = mkstemp(path);
    return fd < 0 ? -1 : close(fd);
}

static int remove_file(void **state)
{
    (void)state;
    rb_config_deinit(&config);
    return unlink(path);
}

TEST_GROUP(.setup = make_file, .teardown = remove_file);

static void write_file(const char *text)
{
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

static enum rb_args_action parse_with_file(const char *program, const char *flags)
{
    char line[256];
    snprintf(line, sizeof(line), "%s -c %s %s", program, path, flags);
    return parse(line);
}

TEST(flags_lie_over_the_file)
{
    (void)state;
    write_file("port: 1000\ndebug: true\nserver_name: filed\n");
    assert_int_equal(parse_with_file("ringbus", "-p 2000 -D=false"), RB_ARGS_RUN);
    assert_int_equal(config.port, 2000);
    assert_false(config.debug);
    assert_string_equal(config.server_name, "filed");
    assert_string_equal(config.config_file, path);
    assert_int_equal(strlen(config.config_digest), 7 + 64);
}

TEST(check_mode)
{
    (void)state;
    char wanted[256];
    write_file("port: 4222\n");
    assert_int_equal(parse_with_file("nats-server", "-t"), RB_ARGS_CHECKED);
    snprintf(wanted, sizeof(wanted),
             "nats-server: configuration file %s is valid "
             "(sha256:797533ebd0dfba7d34a0f9337ecf147e442871f48ddfd07ed751575a5737267e)\n",
             path);
    assert_string_equal(output, wanted);
    assert_string_equal(output + strlen(output) + 1, "");
    write_file("foo: 1\n");
    assert_int_equal(parse_with_file("ringbus", "-t"), RB_ARGS_EXIT_FAIL);
    snprintf(wanted, sizeof(wanted), "ringbus: %s:1:0: unknown field \"foo\"\n", path);
    assert_string_equal(output, wanted);
    expect("ringbus -t", RB_ARGS_EXIT_FAIL,
           "ringbus: must specify [-c, --config] option to check configuration file syntax\n");
    expect("ringbus -t -c no/such.conf", RB_ARGS_EXIT_FAIL,
           "ringbus: open no/such.conf: no such file or directory\n");
}

TEST(check_mode_compares_with_the_next_file)
{
    (void)state;
    char now[sizeof(path)], wanted[512];
    write_file("port: 4222\nserver_name: a\n");
    snprintf(now, sizeof(now), "%s", path);
    assert_int_equal(mkstemp(strcpy(path, "rb_test_args_XXXXXX")) < 0, 0);
    char flags[128];
    snprintf(flags, sizeof(flags), "ringbus -c %s -t --test_reload %s", now, path);
    write_file("port: 4222\nserver_name: a\nmax_payload: 2000000\n");
    assert_int_equal(parse(flags), RB_ARGS_CHECKED);
    snprintf(wanted, sizeof(wanted), "\nringbus: configuration file %s can be reloaded\n", path);
    assert_non_null(strstr(output, wanted));
    assert_string_equal(config.config_file, now);
    write_file("port: 4333\nserver_name: a\n");
    expect(flags, RB_ARGS_EXIT_RESTART,
           "ringbus: config reload not supported for Port: old=4222, new=4333\n");
    strcat(flags, " -p 4444"); /* lies over both */
    assert_int_equal(parse(flags), RB_ARGS_CHECKED);
    write_file("port: x\n");
    assert_int_equal(parse(flags), RB_ARGS_EXIT_FAIL);
    snprintf(flags, sizeof(flags), "ringbus -c %s --test_reload %s", now, path);
    expect(flags, RB_ARGS_EXIT_FAIL, "ringbus: --test_reload can only be used together with -t\n");
    unlink(now);
}

TEST(warnings_pass_but_not_in_check_mode)
{
    (void)state;
    char wanted[256];
    write_file("ping_interval: 5\n");
    assert_int_equal(parse_with_file("ringbus", ""), RB_ARGS_RUN);
    snprintf(
        wanted, sizeof(wanted),
        "%s:1:0: invalid use of field \"ping_interval\": ping_interval should be converted to a "
        "duration; put it in quotes with its unit, as in \"2m\"\n",
        path);
    assert_string_equal(output, wanted);
    assert_int_equal(parse_with_file("ringbus", "-t"), RB_ARGS_EXIT_FAIL);
}

/* -user is over the file's token, -auth over the file's user; over users it cannot lie. */
TEST(login_flags_over_the_file)
{
    (void)state;
    write_file("authorization {token: t}\n");
    assert_int_equal(parse_with_file("ringbus", "-user u -pass p"), RB_ARGS_RUN);
    assert_string_equal(config.token, "");
    assert_true(rb_slice_equal(config.policy->login.user, RB_S("u")));
    assert_int_equal(config.policy->login.token.len, 0);
    write_file("authorization {user: u, pass: p}\n");
    assert_int_equal(parse_with_file("ringbus", "-auth t"), RB_ARGS_RUN);
    assert_string_equal(config.user, "");
    write_file("authorization {users: [{user: u, pass: p}]}\n");
    assert_int_equal(parse_with_file("ringbus", "-auth t"), RB_ARGS_EXIT_FAIL);
    assert_string_equal(output, "ringbus: Can not have a token and a users array\n");
}

TEST(a_reload_lays_the_flags_over_the_new_file)
{
    (void)state;
    struct rb_config reloaded;
    char error[RB_CONFIG_ERROR_MAX];
    write_file("debug: true\nmax_payload: 100\n");
    assert_int_equal(parse_with_file("ringbus", "-p 2000 -D=false -user u"), RB_ARGS_RUN);
    write_file("debug: true\nmax_payload: 200\nport: 1\nping_interval: 5\n");
    assert_int_equal(rb_config_reload(&config, &reloaded, error), RB_OK);
    assert_non_null(strstr(error, "should be converted to a duration")); /* a warning */
    assert_int_equal(reloaded.port, 2000);
    assert_int_equal(reloaded.max_payload, 200);
    assert_false(reloaded.debug);
    assert_string_equal(reloaded.user, "u");
    assert_string_equal(reloaded.config_file, path);
    assert_string_not_equal(reloaded.config_digest, config.config_digest);
    struct rb_config again; /* also from one that was reloaded */
    assert_int_equal(rb_config_reload(&reloaded, &again, error), RB_OK);
    assert_int_equal(again.port, 2000);
    rb_config_deinit(&again);
    rb_config_deinit(&reloaded);
}

TEST(a_reload_that_fails_says_why)
{
    (void)state;
    struct rb_config reloaded;
    char error[RB_CONFIG_ERROR_MAX];
    write_file("port: 1\n");
    assert_int_equal(parse_with_file("ringbus", ""), RB_ARGS_RUN);
    write_file("nonsense: 1\n");
    assert_int_equal(rb_config_reload(&config, &reloaded, error), RB_ERR_INVALID);
    assert_non_null(strstr(error, "unknown field \"nonsense\""));
    write_file("max_payload: 100MB\n");
    assert_int_equal(rb_config_reload(&config, &reloaded, error), RB_ERR_INVALID);
    assert_string_equal(error,
                        "max_payload (104857600) cannot be higher than max_pending (67108864)");
    expect("ringbus", RB_ARGS_RUN, "");
    assert_int_equal(rb_config_reload(&config, &reloaded, error), RB_ERR_INVALID);
    assert_string_equal(error,
                        "can only reload config when a file is provided using -c or --config");
}

TEST(refusals_leave_the_configuration)
{
    (void)state;
    struct rb_config defaults;
    rb_config_defaults(&defaults);
    write_file("max_payload: 10MB\nmax_pending: 1MB\n");
    assert_int_equal(parse_with_file("ringbus", "-p 1"), RB_ARGS_EXIT_FAIL);
    assert_string_equal(
        output, "ringbus: max_payload (10485760) cannot be higher than max_pending (1048576)\n");
    assert_memory_equal(&config, &defaults, sizeof(config));
}
