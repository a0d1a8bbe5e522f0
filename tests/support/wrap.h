/* wrap.h - names for a function that is linked with --wrap.
 *
 * The linker redirects only calls between object files, and so none inside a room. It does so in
 * the whole program: a wrapper passes the call on unless its own test runs. */
#pragma once

/** Declares wrap_NAME(), which gets the calls, and real_NAME(). */
#define WRAP(name)                                                                                 \
    __typeof__(name) real_##name __asm__("__real_" #name), wrap_##name __asm__("__wrap_" #name)
