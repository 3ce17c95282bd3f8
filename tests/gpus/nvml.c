/*
 * A stand-in for NVIDIA's management library, libnvidia-ml.so.1, with the calls that flurmgpu makes.
 *
 * It is controlled by files in the directory STATE, a macro:
 *   model          "h100": an HGX board of 8 GPUs on two sockets, whose NVLinks join them in pairs;
 *                  "mig": two A100, the first divided into 3g.20gb, 2g.10gb and two 1g.5gb
 *   lost           the index of a GPU that has fallen off the bus
 *   process.PID    "INDEX MIB PERCENT": a process uses that GPU
 * Each GPU draws 100 W. The first half is near CPU 0, and the second near CPU 1.
 */
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>

enum { SUCCESS, INVALID_ARGUMENT = 2, NOT_FOUND = 6, INSUFFICIENT_SIZE, GPU_IS_LOST = 15 };
enum { GPUS_MAX = 8, INSTANCES = 4, PROCESSES_MAX = 64, MILLIWATTS = 100000 };

struct device {
    int index;
    /* -1 for a whole GPU. */
    int instance;
};

struct pci_info {
    char legacy_bus_id[16];
    unsigned domain, bus, device, device_id, subsystem_id;
    char bus_id[32];
};

struct process_info {
    unsigned pid;
    unsigned long long memory;
    unsigned gpu_instance, compute_instance;
};

struct utilization_sample {
    unsigned pid;
    unsigned long long timestamp;
    unsigned sm, memory, encoder, decoder;
};

struct memory_info {
    unsigned version;
    unsigned long long total, reserved, free, used;
};

struct process {
    unsigned pid, mib, percent;
};

static const struct {
    const char *profile;
    unsigned id;
} instances[INSTANCES] = {{"3g.20gb", 2}, {"2g.10gb", 3}, {"1g.5gb", 9}, {"1g.5gb", 10}};
/* Minor numbers do not follow the PCI order on real boards. */
static const unsigned h100_minors[GPUS_MAX] = {2, 3, 0, 1, 6, 7, 4, 5};

static struct device devices[GPUS_MAX][INSTANCES + 1];
static int is_mig, lost = -1;

static int read_line(const char *name, char *line, int size) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", STATE, name);
    FILE *file = fopen(path, "r");
    int found = file && fgets(line, size, file);
    if (file) fclose(file);
    return found;
}

static int gpu_count(void) { return is_mig ? 2 : GPUS_MAX; }

static unsigned long long now_us(void) {
    struct timeval now;
    gettimeofday(&now, NULL);
    return now.tv_sec * 1000000ULL + now.tv_usec;
}

static unsigned processes_of(const struct device *gpu, struct process *all) {
    unsigned count = 0;
    DIR *dir = opendir(STATE);
    for (struct dirent *entry; dir && count < PROCESSES_MAX && (entry = readdir(dir));) {
        struct process *next = &all[count];
        char line[64];
        int index;
        count += sscanf(entry->d_name, "process.%u", &next->pid) == 1 &&
                 read_line(entry->d_name, line, sizeof line) &&
                 sscanf(line, "%d %u %u", &index, &next->mib, &next->percent) == 3 &&
                 index == gpu->index;
    }
    if (dir) closedir(dir);
    return count;
}

static void describe_bus(int index, struct pci_info *info) {
    memset(info, 0, sizeof *info);
    info->bus = 0x18 + 0x10 * index;
    snprintf(info->bus_id, sizeof info->bus_id, "00000000:%02X:00.0", info->bus);
}

int nvmlInit_v2(void) {
    char line[64];
    is_mig = read_line("model", line, sizeof line) && !strncmp(line, "mig", 3);
    lost = read_line("lost", line, sizeof line) ? atoi(line) : -1;
    for (int index = 0; index < GPUS_MAX; index++)
        for (int slot = 0; slot <= INSTANCES; slot++)
            devices[index][slot] = (struct device){index, slot - 1};
    return SUCCESS;
}

int nvmlShutdown(void) { return SUCCESS; }

int nvmlSystemGetDriverVersion(char *version, unsigned size) {
    snprintf(version, size, "570.124.06");
    return SUCCESS;
}

int nvmlDeviceGetCount_v2(unsigned *count) {
    *count = gpu_count();
    return SUCCESS;
}

int nvmlDeviceGetHandleByIndex_v2(int index, struct device **gpu) {
    if (index >= gpu_count()) return INVALID_ARGUMENT;
    *gpu = &devices[index][0];
    return index == lost ? GPU_IS_LOST : SUCCESS;
}

int nvmlDeviceGetName(struct device *gpu, char *name, unsigned size) {
    const char *model = is_mig ? "NVIDIA A100-SXM4-40GB" : "NVIDIA H100 80GB HBM3";
    if (gpu->instance < 0)
        snprintf(name, size, "%s", model);
    else
        snprintf(name, size, "%s MIG %s", model, instances[gpu->instance].profile);
    return SUCCESS;
}

int nvmlDeviceGetUUID(struct device *gpu, char *uuid, unsigned size) {
    int is_whole = gpu->instance < 0;
    snprintf(uuid, size, "%s-%08d-0000-4000-8000-000000000000", is_whole ? "GPU" : "MIG",
             is_whole ? gpu->index : gpu->instance);
    return SUCCESS;
}

int nvmlDeviceGetMinorNumber(struct device *gpu, unsigned *minor) {
    *minor = is_mig ? (unsigned)gpu->index : h100_minors[gpu->index];
    return SUCCESS;
}

int nvmlDeviceGetPciInfo_v3(struct device *gpu, struct pci_info *info) {
    describe_bus(gpu->index, info);
    return SUCCESS;
}

int nvmlDeviceGetCpuAffinity(struct device *gpu, unsigned words, unsigned long *mask) {
    memset(mask, 0, words * sizeof *mask);
    mask[0] = gpu->index < gpu_count() / 2 ? 1 : 2;
    return SUCCESS;
}

int nvmlDeviceGetNvLinkState(struct device *gpu, unsigned link, unsigned *is_active) {
    (void)gpu;
    *is_active = !is_mig && link < 12;
    return SUCCESS;
}

int nvmlDeviceGetNvLinkRemotePciInfo_v2(struct device *gpu, unsigned link, struct pci_info *info) {
    (void)link;
    describe_bus(gpu->index ^ 1, info);
    return SUCCESS;
}

int nvmlDeviceGetMigMode(struct device *gpu, unsigned *current, unsigned *pending) {
    *current = *pending = is_mig && gpu->index == 0;
    return SUCCESS;
}

int nvmlDeviceGetMaxMigDeviceCount(struct device *gpu, unsigned *count) {
    (void)gpu;
    *count = 7;
    return SUCCESS;
}

int nvmlDeviceGetMigDeviceHandleByIndex(struct device *gpu, unsigned slot, struct device **mig) {
    if (slot >= INSTANCES) return NOT_FOUND;
    *mig = &devices[gpu->index][slot + 1];
    return SUCCESS;
}

int nvmlDeviceGetGpuInstanceId(struct device *mig, unsigned *id) {
    *id = instances[mig->instance].id;
    return SUCCESS;
}

int nvmlDeviceGetComputeInstanceId(struct device *mig, unsigned *id) {
    (void)mig;
    *id = 0;
    return SUCCESS;
}

int nvmlDeviceGetPowerUsage(struct device *gpu, unsigned *milliwatts) {
    (void)gpu;
    *milliwatts = MILLIWATTS;
    return SUCCESS;
}

int nvmlDeviceGetTotalEnergyConsumption(struct device *gpu, unsigned long long *millijoules) {
    (void)gpu;
    *millijoules = now_us() / 1000 * (MILLIWATTS / 1000);
    return SUCCESS;
}

int nvmlDeviceGetUtilizationRates(struct device *gpu, unsigned rates[2]) {
    struct process all[PROCESSES_MAX];
    rates[0] = rates[1] = 0;
    for (unsigned left = processes_of(gpu, all); left--;) rates[0] += all[left].percent;
    return SUCCESS;
}

int nvmlDeviceGetMemoryInfo_v2(struct device *gpu, struct memory_info *memory) {
    struct process all[PROCESSES_MAX];
    *memory = (struct memory_info){.version = memory->version, .total = 80ULL << 30};
    for (unsigned left = processes_of(gpu, all); left--;)
        memory->used += (unsigned long long)all[left].mib << 20;
    memory->free = memory->total - memory->used;
    return SUCCESS;
}

int nvmlDeviceGetComputeRunningProcesses_v3(struct device *gpu, unsigned *count,
                                            struct process_info *infos) {
    struct process all[PROCESSES_MAX];
    unsigned room = *count;
    *count = processes_of(gpu, all);
    if (*count > room) return INSUFFICIENT_SIZE;
    for (unsigned at = 0; at < *count; at++)
        infos[at] = (struct process_info){all[at].pid, (unsigned long long)all[at].mib << 20, -1U, -1U};
    return SUCCESS;
}

int nvmlDeviceGetProcessUtilization(struct device *gpu, struct utilization_sample *samples,
                                    unsigned *count, unsigned long long since) {
    struct process all[PROCESSES_MAX];
    unsigned room = *count;
    (void)since;
    *count = processes_of(gpu, all);
    if (*count > room) return INSUFFICIENT_SIZE;
    for (unsigned at = 0; at < *count; at++)
        samples[at] = (struct utilization_sample){all[at].pid, now_us(), all[at].percent, 0, 0, 0};
    return SUCCESS;
}
