// Stands for every task and hook. It waits until the observer, which reads /proc, closes the connection.
// Unlike a shell, it changes nothing that it inherits.
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

int main(void) {
    struct sockaddr_un address = {AF_UNIX, "/site/probe.socket"};
    int observer = socket(AF_UNIX, SOCK_STREAM, 0);
    char byte;
    if (connect(observer, (struct sockaddr *)&address, sizeof address) != 0) return 1;
    return read(observer, &byte, 1) != 0;
}
