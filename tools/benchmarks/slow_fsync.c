// A slow disk for one process, by LD_PRELOAD: while the file $SLOW_FSYNC exists, each sync takes 100 ms longer.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int slowly(long call, int file) {
    const char *flag = getenv("SLOW_FSYNC");
    if (flag && access(flag, F_OK) == 0) usleep(100000);
    return syscall(call, file);
}

int fsync(int file) { return slowly(SYS_fsync, file); }
int fdatasync(int file) { return slowly(SYS_fdatasync, file); }
