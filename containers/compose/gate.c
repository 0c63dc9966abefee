/*
 * The program of a gate: a container that waits for a service on another host. See gates.ts. The agent rewrites the
 * file /answers/HOSTNAME at each check. Its first byte is `+` (success), `-` (failure) or `?` (wait), the rest of its
 * first line is a message, and its second line always changes. Projects keep their copy of this program across
 * upgrades and rollbacks, so the format must not change. The program uses no C library, because its image has none.
 */
#if defined(__x86_64__)
enum { READ = 0, WRITE = 1, CLOSE = 3, NANOSLEEP = 35, UNAME = 63, EXIT = 231, OPENAT = 257 };
__asm__(".globl _start\n_start: call start\n"
        "trap: mov %rcx, %rax\n syscall\n ret");
#elif defined(__aarch64__)
enum { READ = 63, WRITE = 64, CLOSE = 57, NANOSLEEP = 101, UNAME = 160, EXIT = 94, OPENAT = 56 };
__asm__(".globl _start\n_start: bl start\n"
        "trap: mov x8, x3\n svc 0\n ret");
#endif
long trap(long a, long b, long c, long number);
#define sys(number, a, b, c) trap((long)(a), (long)(b), (long)(c), number)
#define print(text) sys(WRITE, 1, text "\n", sizeof text)

enum { AT_FDCWD = -100, SIZE = 2048, POLLS_PER_SECOND = 10, MAX_SILENT_POLLS = 30 * POLLS_PER_SECOND };
static const long pause[2] = {0, 1000000000 / POLLS_PER_SECOND};
/* `struct utsname`. Docker sets the hostname to the container's short ID. */
static struct { char system[65], hostname[65], others[4 * 65]; } names;
static char buffers[2][SIZE + 1];

/* Reads the answer as a NUL-terminated string, which is empty if there is no answer. */
static void load(char *answer) {
  long directory = sys(OPENAT, AT_FDCWD, "/answers", 0);
  long file = sys(OPENAT, directory, names.hostname, 0);
  long size = sys(READ, file, answer, SIZE);
  answer[size < 0 ? 0 : size] = 0;
  sys(CLOSE, file, 0, 0);
  sys(CLOSE, directory, 0, 0);
}

/* Compares two strings up to their first `end` or NUL. */
static int same(const char *a, const char *b, char end) {
  while (*a == *b && *a && *a != end) a++, b++;
  return *a == *b;
}

void start(void) {
  char *last = buffers[0], *next = buffers[1];
  int is_answered = 0, silent_polls = 0;
  sys(UNAME, &names, 0, 0);
  /* An existing answer can be meant for the container's previous run. */
  load(last);
  for (;;) {
    sys(NANOSLEEP, pause, 0, 0);
    load(next);
    if (*next && !same(last, next, 0)) {
      long size = 1;
      while (next[size] && next[size++] != '\n') {}
      int is_new = !is_answered || silent_polls >= MAX_SILENT_POLLS || !same(last, next, '\n');
      if (is_new) sys(WRITE, 1, next + 1, size - 1);
      if (*next != '?') sys(EXIT, *next != '+', 0, 0);
      char *spare = last;
      last = next, next = spare, is_answered = 1, silent_polls = 0;
    } else if (silent_polls < MAX_SILENT_POLLS && ++silent_polls == MAX_SILENT_POLLS) {
      if (is_answered) print("still waiting: the dcos-net agent of this host has stopped answering");
      else {
        /* A project must remain usable while the agent is stopped, and after a rollback. */
        print("not waiting: the dcos-net agent of this host is stopped, is an older release, or has docker_tasks off");
        sys(EXIT, 0, 0, 0);
      }
    }
  }
}
