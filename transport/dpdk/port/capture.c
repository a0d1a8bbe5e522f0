/* capture.c - writes the port's frames to a pcap file.
 *
 *   shards --copies--> ring --> a thread --> the file
 *
 * 1. No shard waits for the disk: beyond WAITING_BYTES_MAX, frames are left out and counted.
 * 2. The ring lasts as long as the port, since a shard may add a frame after a capture has ended.
 * dpdk-dumpcap cannot do this: DPDK allows no second process beside threads that it did not start.
 * Source: the IETF's draft "PCAP Capture File Format".
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/thread.h"
#include "transport/dpdk/port/port.h"

#define RING_FRAMES 32768
#define WAITING_BYTES_MAX (32U << 20)
#define FILE_BYTES_DEFAULT (UINT64_C(1) << 30)
#define FRAME_BYTES_DEFAULT 262144 /* as tcpdump */
#define IDLE_US 5000
#define MAGIC_NANOSECONDS 0xA1B23C4D
#define LINK_ETHERNET 1

struct file_header {
    uint32_t magic;
    uint16_t major, minor;
    uint32_t reserved[2], frame_bytes_max, link;
};

struct record {
    uint32_t seconds, nanoseconds, kept_bytes, frame_bytes;
    uint8_t bytes[];
};

struct dpdk_capture {
    struct rte_ring *ring;
    _Atomic uint32_t frame_bytes_max;
    _Atomic uint64_t waiting_bytes, left_out_count;
    FILE *file; /* NULL: there is no thread */
    pthread_t thread;
    uint64_t room_bytes;
};

static void free_record(struct dpdk_capture *capture, struct record *record)
{
    atomic_fetch_sub(&capture->waiting_bytes, record->kept_bytes);
    free(record);
}

void rb_dpdk_capture_frame(struct rb_dpdk_port *port, const struct rte_mbuf *mbuf)
{
    struct dpdk_capture *capture = port->capture;
    const uint32_t len = (uint32_t)rb_min(mbuf->pkt_len, atomic_load(&capture->frame_bytes_max));
    const bool has_room = atomic_load(&capture->waiting_bytes) < WAITING_BYTES_MAX;
    struct record *record = has_room ? malloc(sizeof(*record) + len) : NULL;
    if (record != NULL) {
        struct timespec now;
        clock_gettime(CLOCK_REALTIME, &now);
        *record =
            (struct record){ (uint32_t)now.tv_sec, (uint32_t)now.tv_nsec, len, mbuf->pkt_len };
        const void *bytes = rte_pktmbuf_read(mbuf, 0, len, record->bytes); /* copies only a chain */
        if (bytes != record->bytes) {
            memcpy(record->bytes, bytes, len);
        }
        atomic_fetch_add(&capture->waiting_bytes, len);
        if (rte_ring_enqueue(capture->ring, record) == 0) {
            return;
        }
        free_record(capture, record);
    }
    atomic_fetch_add(&capture->left_out_count, 1); /* invariant 1 */
}

static void empty_ring(struct dpdk_capture *capture)
{
    for (void *record; rte_ring_dequeue(capture->ring, &record) == 0;) {
        free_record(capture, record);
    }
}

/* Returns why the capture must end, or NULL. */
static const char *write_waiting(struct dpdk_capture *capture, uint64_t *count)
{
    const char *fault = NULL;
    for (void *item; fault == NULL && rte_ring_dequeue(capture->ring, &item) == 0;) {
        const struct record *record = item;
        const size_t len = sizeof(*record) + record->kept_bytes;
        if (len > capture->room_bytes) {
            fault = "the file has reached max_size";
        } else if (fwrite(record, len, 1, capture->file) != 1) {
            fault = strerror(errno);
        } else {
            capture->room_bytes -= len;
            ++*count;
        }
        free_record(capture, item);
    }
    return fflush(capture->file) != 0 ? strerror(errno) : fault;
}

static void *run(void *ctx)
{
    struct rb_dpdk_port *port = ctx;
    const char *fault = NULL;
    uint64_t count = 0;
    for (bool more = true; more && fault == NULL;) {
        usleep(IDLE_US);
        more = atomic_load(&port->capturing);
        fault = write_waiting(port->capture, &count);
    }
    atomic_store(&port->capturing, false);
    empty_ring(port->capture);
    rb_log_line(port->log, fault == NULL ? RB_LOG_INF : RB_LOG_WRN,
                "DPDK: the capture has ended: frames=%" PRIu64 " left_out=%" PRIu64 "%s%s", count,
                atomic_load(&port->capture->left_out_count), fault == NULL ? "" : ": ",
                fault == NULL ? "" : fault);
    return NULL;
}

static void stop(struct rb_dpdk_port *port)
{
    struct dpdk_capture *capture = port->capture;
    atomic_store(&port->capturing, false);
    if (capture != NULL && capture->file != NULL) {
        pthread_join(capture->thread, NULL);
        fclose(capture->file);
        capture->file = NULL;
    }
}

/* Invariant 2. */
static bool make_capture(struct rb_dpdk_port *port)
{
    struct dpdk_capture *capture = calloc(1, sizeof(*capture));
    struct rte_ring *ring = capture == NULL ? NULL : rb_dpdk_ring_create(RING_FRAMES);
    if (ring == NULL) {
        free(capture);
        return false;
    }
    capture->ring = ring;
    port->capture = capture;
    return true;
}

/* Frames have passwords and payloads, so the file is for its owner alone. NULL: see errno. */
static FILE *create_file(const char *path, const struct file_header *header)
{
    struct stat status;
    const int fd = open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
    if (fd < 0) {
        return NULL;
    }
    errno = EINVAL; /* for what is no regular file */
    const bool ready = fstat(fd, &status) == 0 && S_ISREG(status.st_mode) &&
                       fchmod(fd, 0600) == 0 && ftruncate(fd, 0) == 0 &&
                       write(fd, header, sizeof(*header)) == sizeof(*header);
    FILE *file = ready ? fdopen(fd, "w") : NULL;
    if (file == NULL) {
        const int error = errno;
        close(fd);
        errno = error;
    }
    return file;
}

enum rb_err rb_dpdk_capture(struct rb_dpdk_port *port,
                            const struct rb_dpdk_capture_options *options,
                            char why[RB_DPDK_WHY_MAX])
{
    stop(port);
    if (options->path == NULL) {
        return RB_OK;
    }
    const struct file_header header = { .magic = MAGIC_NANOSECONDS,
                                        .major = 2,
                                        .minor = 4,
                                        .frame_bytes_max = (uint32_t)rb_or_default(
                                            options->frame_bytes_max, FRAME_BYTES_DEFAULT),
                                        .link = LINK_ETHERNET };
    FILE *file =
        port->capture != NULL || make_capture(port) ? create_file(options->path, &header) : NULL;
    if (file == NULL) {
        snprintf(why, RB_DPDK_WHY_MAX, "cannot capture to \"%.300s\": %s", options->path,
                 errno == EINVAL ? "it is no regular file" : strerror(errno));
        return RB_ERR_IO;
    }
    struct dpdk_capture *capture = port->capture;
    empty_ring(capture);
    capture->file = file;
    capture->room_bytes =
        rb_or_default(options->file_bytes_max, FILE_BYTES_DEFAULT) - sizeof(header);
    atomic_store(&capture->frame_bytes_max, header.frame_bytes_max);
    atomic_store(&capture->left_out_count, 0);
    atomic_store(&port->capturing, true);
    if (!rb_thread_start_unsignalled(&capture->thread, run, port, RB_THREAD_STACK_BYTES)) {
        atomic_store(&port->capturing, false);
        fclose(file);
        capture->file = NULL;
        snprintf(why, RB_DPDK_WHY_MAX, "cannot capture: the system has no thread to give");
        return RB_ERR_MEMORY;
    }
    rb_log_inf(port->log, "DPDK: capturing frames to \"%s\"", options->path);
    return RB_OK;
}

void rb_dpdk_capture_free(struct rb_dpdk_port *port)
{
    stop(port);
    if (port->capture != NULL) {
        empty_ring(port->capture);
        free(port->capture->ring);
        free(port->capture);
    }
}
