// Adds 1 ms to every pread of a process, even if the page cache has the bytes. Load it with
// LD_PRELOAD. The delay applies while the file that SLOW_READS_FLAG names exists.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread(int descriptor, void *bytes, size_t count, off_t offset) {
  if (access(getenv("SLOW_READS_FLAG"), F_OK) == 0) usleep(1000);
  return syscall(SYS_pread64, descriptor, bytes, count, offset);
}

ssize_t pread64(int descriptor, void *bytes, size_t count, off64_t offset) {
  return pread(descriptor, bytes, count, offset);
}
