/* faults.c - see faults.h. */
#include "faults.h"

#include <stdarg.h>
#include <stdio.h>

#include "seed.h"

#define NAME(id, name) name,
const char *const sim_fault_names[FAULT_COUNT] = { "healing", SIM_FAULTS(NAME) };

void sim_fault_note(struct seed *seed, enum sim_fault fault, const char *format, ...)
{
    char whom[160];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(whom, sizeof(whom), format, args);
    va_end(args);
    seed->faults[fault]++;
    seed_trace(seed, "%s: %s", sim_fault_names[fault], whom);
}

enum sim_fault sim_fault_draw(struct seed *seed, const struct sim_fault_weight *table)
{
    uint32_t sum = 0;
    for (uint32_t i = 0; table[i].weight > 0; i++) {
        sum += table[i].weight;
    }
    for (uint32_t draw = seed_below(seed, sum); draw >= table->weight; table++) {
        draw -= table->weight;
    }
    return table->fault;
}

enum sim_fault sim_fault_draw_end(struct seed *seed)
{
    return SEED_PICK(seed, FAULT_KILL, FAULT_POWER_LOSS, FAULT_STOP);
}

enum sim_fault sim_fault_draw_crash(struct seed *seed)
{
    return seed_chance(seed, 600) ? FAULT_POWER_LOSS : FAULT_KILL;
}
