/* replay.c - runs a fuzz target on each file of a folder, without libFuzzer: TARGET FOLDER. */
#include <dirent.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ringbus/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void replay(const char *name)
{
    struct stat about;
    const int fd = open(name, O_RDONLY | O_CLOEXEC);
    rb_assert(fd >= 0 && fstat(fd, &about) == 0);
    const size_t size = (size_t)about.st_size;
    uint8_t *data = malloc(size); /* no longer than the input, so that ASan sees reads beyond it */
    rb_assert(data != NULL && read(fd, data, size) == about.st_size);
    (void)close(fd);
    (void)fprintf(stderr, "%s\n", name);
    (void)LLVMFuzzerTestOneInput(data, size);
    free(data);
}

static int is_input(const struct dirent *entry)
{
    return entry->d_name[0] != '.';
}

int main(int argc, char **argv)
{
    struct dirent **entries = NULL;
    const int count =
        argc == 2 && chdir(argv[1]) == 0 ? scandir(".", &entries, is_input, alphasort) : 0;
    if (count <= 0) {
        (void)fprintf(stderr, "usage: %s FOLDER, with at least one input\n", argv[0]);
        return 2;
    }
    for (int i = 0; i < count; i++) {
        replay(entries[i]->d_name);
        free(entries[i]);
    }
    free(entries);
    printf("%d passed, 0 failed\n", count);
    return 0;
}
