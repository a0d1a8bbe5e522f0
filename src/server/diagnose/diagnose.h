/* diagnose.h - "ringbus --diagnose [FILE]": asks the servers of this machine for their clusters' findings (docs/troubleshooting.md). */
#pragma once

#include <stdint.h>
#include <stdio.h>

/** Texts that are empty and ports that are 0 select any server. */
struct rb_diagnose_options {
    const char *name, *config_file, *pid_file;
    int32_t port, http_port;
    const char *report_file; /* empty: none is written */
    bool prints_json;
};

enum rb_diagnosis { RB_DIAGNOSIS_WELL, RB_DIAGNOSIS_FINDINGS, RB_DIAGNOSIS_FAILED };

/** Prints the findings to `out`, and errors to `errors`. The result is the exit code. */
enum rb_diagnosis rb_diagnose(const struct rb_diagnose_options *options, FILE *out, FILE *errors);
