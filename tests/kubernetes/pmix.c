/* Prints what the next rank has published through PMIx, which takes an exchange between nodes. */
#include <pmix.h>
#include <stdio.h>
#include <unistd.h>

int main(void) {
    pmix_proc_t self, peer;
    pmix_value_t own = {.type = PMIX_STRING}, *found;
    char host[256];
    if (PMIx_Init(&self, NULL, 0) || gethostname(host, sizeof host)) return 1;
    own.data.string = host;
    if (PMIx_Put(PMIX_GLOBAL, "host", &own) || PMIx_Commit() || PMIx_Fence(NULL, 0, NULL, 0)) return 2;
    peer = self;
    peer.rank = 1 - self.rank;
    if (PMIx_Get(&peer, "host", NULL, 0, &found)) return 3;
    printf("%s:%s\n", host, found->data.string);
    return PMIx_Fence(NULL, 0, NULL, 0) || PMIx_Finalize(NULL, 0);
}
