/* libcurl.c - loads libcurl, which brings some thirty libraries that a server without a bucket does not need. It is never unloaded,
 * since a name lookup may outlive its driver. */
#include "storage/bucket/libcurl_inside.h"

#include <dlfcn.h>
#include <pthread.h>

#include "storage/bucket/s3.h"

struct rb_curl rb_curl;
static char load_failure[RB_S3_ERROR_MAX];

void rb_s3_forbid_loading(void)
{
    (void)snprintf(load_failure, sizeof(load_failure),
                   "the static program cannot load libcurl; use the Debian package or the "
                   "container image");
}

static void load_libcurl(void)
{
    if (load_failure[0] != '\0') {
        return;
    }
    void *const library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
#define FIND_FUNCTION(name) &&(*(void **)&rb_curl.name = dlsym(library, "curl_" #name)) != NULL
    const bool found = library != NULL RB_CURL_FUNCTIONS(FIND_FUNCTION);
    if (!found) {
        (void)snprintf(load_failure, sizeof(load_failure),
                       "libcurl 7.68 or later is needed; install the package libcurl4 (%s)",
                       dlerror());
    } else if (rb_curl.global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) {
        (void)snprintf(load_failure, sizeof(load_failure), "libcurl cannot be initialized");
    }
}

const char *rb_s3_load(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, load_libcurl);
    return load_failure[0] != '\0' ? load_failure : NULL;
}
