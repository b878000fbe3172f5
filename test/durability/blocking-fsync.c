/* For LD_PRELOAD: fsync and fdatasync block while the file that $FSYNC_GATE names exists. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int call_when_open(long number, int fd) {
  const char *gate = getenv("FSYNC_GATE");
  while (gate != NULL && access(gate, F_OK) == 0) usleep(10000);
  return (int)syscall(number, fd);
}

int fsync(int fd) { return call_when_open(SYS_fsync, fd); }

int fdatasync(int fd) { return call_when_open(SYS_fdatasync, fd); }
