/* The watermark passes no copy that a shard or link may still hold. */
#include "core/conn/watermark.h"

#include <stdlib.h>

#include "core/account/records.h"
#include "core/conn/state.h"
#include "test.h"

#define S RB_SECOND_NS

static struct rb_account_table table;
static struct rb_core reader, other;
static struct rb_conn_room rooms[2];
static struct rb_watermark mark;

static int setup(void **state)
{
    memset(&table, 0, sizeof(table));
    reader = other = (struct rb_core){ .account_table = &table, .options.shard_count = 64 };
    other.options.shard_index = 63;
    memset(rooms, 0, sizeof(rooms));
    reader.conn_room = &rooms[0];
    other.conn_room = &rooms[1];
    rb_list_init(&reader.conn_room->watermark.links);
    rb_list_init(&other.conn_room->watermark.links);
    mark = (struct rb_watermark){ 0 };
    return 0;
}

TEST_FIXTURE(setup, NULL);

static void begin(struct rb_core *core, uint64_t second)
{
    core->now_ns = second * S;
    rb_watermark_begin_turn(core);
    rb_watermark_took_mail(core);
}

static uint64_t read_at(uint64_t second)
{
    begin(&reader, second);
    (void)rb_watermark_read(&reader);
    begin(&reader, second);
    return rb_watermark_read(&reader) / S;
}

static void ping(struct rb_watermark *of)
{
    (void)rb_watermark_pinged(of);
}

static void ping_at(uint64_t second)
{
    begin(&other, second);
    rb_watermark_add(&other, &mark, ping);
    ping(&mark);
    (void)rb_watermark_end_turn(&other);
}

static void pong(const char *lag_ms)
{
    rb_watermark_ponged(&mark, rb_slice_text(lag_ms));
    (void)rb_watermark_end_turn(&other);
}

TEST(shard_stalls_in_a_turn)
{
    begin(&other, 10);
    assert_int_equal(read_at(1000), 10);
    (void)rb_watermark_end_turn(&other);
    (void)rb_watermark_read(&reader);
    assert_int_equal(rb_watermark_read(&reader), 10 * S); /* its mail is not taken yet */
    assert_int_equal(read_at(1000), 1000);
}

TEST(pongs_advance_a_link)
{
    ping_at(100);
    ping_at(110);
    assert_int_equal(read_at(200), 0);
    pong("30000");
    pong("1");
    pong("1"); /* without a PING */
    assert_int_equal(read_at(200), 70);
    ping_at(200);
    pong("9999999999999");
    assert_int_equal(read_at(300), 70);
    ping_at(300);
    pong("");
    assert_int_equal(read_at(400), 300);
    char line[RB_WATERMARK_PONG_MAX];
    assert_true(rb_slice_equal(rb_watermark_pong(&reader, true, line), RB_S("PONG 100001\r\n")));
    assert_true(rb_slice_equal(rb_watermark_pong(&reader, false, line), RB_S("PONG 1\r\n")));
    rb_watermark_remove(&mark);
    (void)rb_watermark_end_turn(&other);
    assert_int_equal(read_at(500), 500);
}

static uint64_t hurry_at(uint64_t second, uint64_t wanted)
{
    begin(&reader, second);
    rb_watermark_hurry(&reader, wanted * S);
    begin(&other, second);
    return rb_watermark_end_turn(&reader);
}

TEST(only_late_links_hurry)
{
    ping_at(100);
    pong("0");
    assert_int_equal(hurry_at(200, 100), 0);
    assert_int_equal(hurry_at(200, 101), UINT64_C(1) << 63);
    assert_int_equal(hurry_at(200, 102), 0);
    (void)hurry_at(201, 102);
    assert_int_equal(mark.pings, 2);
}
