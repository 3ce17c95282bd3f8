/* Calls Slurm library functions that no command uses, and prints the reply's fields by name.
 * The structs follow their declarations in slurm.h.
 *
 *   answers <pids|energy>
 */
#include <dlfcn.h>
#include <inttypes.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { NO_VAL = 0xfffffffe, DELTA_S = 10 };

/* Since 24.11 a step begins with a number of 64 bits, and energy has two more values. */
struct step { uint64_t sluid; uint32_t job_id, het, step_id; };
struct pids { char *node_name; uint32_t *pid; uint32_t pid_cnt; };
struct pids_answer { void *list; };
struct energy {
	uint32_t ave_watts;
	uint64_t base_consumed_energy, consumed_energy;
	uint32_t current_watts;
	uint64_t rest[4];
};

static void *call(const char *name)
{
	void *found = dlsym(RTLD_DEFAULT, name);
	if (!found) {
		fprintf(stderr, "answers: no %s\n", name);
		exit(3);
	}
	return found;
}

static int pids(int is_new)
{
	struct step step = { 0, 1, NO_VAL, 2 };
	uint32_t old_step[] = { 1, NO_VAL, 2 };
	struct pids_answer *answer = NULL;
	int (*ask)(void *, char *, struct pids_answer **) = call("slurm_job_step_get_pids");
	void *(*peek)(void *) = call("list_peek");
	if (ask(is_new ? (void *)&step : old_step, NULL, &answer) || !answer || !answer->list)
		return 1;
	const struct pids *node = peek(answer->list);
	if (!node)
		return 1;
	printf("node_name=%s pid_cnt=%" PRIu32, node->node_name, node->pid_cnt);
	for (uint32_t at = 0; at < node->pid_cnt; at++)
		printf(" pid=%" PRIu32, node->pid[at]);
	return 0;
}

static int energy(int is_new)
{
	uint16_t count = 0;
	struct energy *sensor = NULL;
	int (*ask)(char *, uint16_t, uint16_t, uint16_t *, struct energy **) =
		call("slurm_get_node_energy");
	if (ask("n1", 0, DELTA_S, &count, &sensor) || !count)
		return 1;
	const uint64_t *rest = sensor->rest + is_new;
	printf("sensors=%u ave_watts=%" PRIu32 " base_consumed_energy=%" PRIu64
	       " consumed_energy=%" PRIu64 " current_watts=%" PRIu32
	       " previous_consumed_energy=%" PRIu64 " poll_time=%" PRIu64,
	       count, sensor->ave_watts, sensor->base_consumed_energy, sensor->consumed_energy,
	       sensor->current_watts, rest[0], rest[1]);
	if (is_new)
		printf(" slurmd_start_time=%" PRIu64, rest[2]);
	return 0;
}

int main(int argc, char **argv)
{
	const char *what = argc > 1 ? argv[1] : "";
	void (*init)(const char *) = call("slurm_init");
	/* A call that came with 24.11. */
	int is_new = dlsym(RTLD_DEFAULT, "slurm_kill_jobs") != NULL;
	init(NULL);
	return strcmp(what, "pids") ? energy(is_new) : pids(is_new);
}
