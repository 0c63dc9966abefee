/*
 * The executable that runtimes start as a plugin. It forwards the call to the agent's CNI server and prints the
 * response. If the server is unavailable or declines, it executes dcos-net instead. It uses no C library, so one binary
 * runs on any distribution. See wire.ts and docs/decisions/015-cni-relay.md.
 */
#if defined(__x86_64__)
enum { READ = 0, WRITE = 1, LSEEK = 8, SOCKET = 41, CONNECT = 42, SENDTO = 44, EXECVE = 59, EXIT = 231 };
enum { READLINKAT = 267, PPOLL = 271, DUP3 = 292, MEMFD_CREATE = 319, FCNTL = 72 };
__asm__(".globl _start\n_start: mov %rsp, %rdi\n call start\n"
        "trap: mov %r8, %rax\n mov %rcx, %r10\n xor %r8d, %r8d\n xor %r9d, %r9d\n syscall\n ret");
#elif defined(__aarch64__)
enum { READ = 63, WRITE = 64, LSEEK = 62, SOCKET = 198, CONNECT = 203, SENDTO = 206, EXECVE = 221, EXIT = 94 };
enum { READLINKAT = 78, PPOLL = 73, DUP3 = 24, MEMFD_CREATE = 279, FCNTL = 25 };
__asm__(".globl _start\n_start: mov x0, sp\n bl start\n"
        "trap: mov x8, x4\n mov x4, 0\n mov x5, 0\n svc 0\n ret");
#endif
long trap(long a, long b, long c, long d, long number);
#define sys(number, a, b, c, d) trap((long)(a), (long)(b), (long)(c), (long)(d), number)

enum { AF_UNIX = 1, STREAM_NONBLOCK_CLOEXEC = 0x80801, MSG_NOSIGNAL = 0x4000, F_SETFL = 4, POLLIN = 1 };
enum { GREETING = 1, DECLINED = 255, GREETING_SECONDS = 2, PART = 2 << 20, PATH_MAX = 4096 };
static struct { unsigned environment, input; char bytes[2 * PART]; } call;
static struct { unsigned status, out, err; char bytes[PART]; } reply;

/* Reads or writes `size` bytes; fewer at the end of the file, or after an error. */
static long move(long number, long fd, void *bytes, long size) {
  long done = 0, part;
  while (done < size && (part = sys(number, fd, (char *)bytes + done, size - done, MSG_NOSIGNAL)) > 0) done += part;
  return done;
}

static int starts(const char *text, const char *prefix) {
  while (*prefix && *text == *prefix) text++, prefix++;
  return !*prefix;
}

/* Copies a string and its NUL terminator, stopping at `end`. Returns the next write position. */
static char *append(char *to, const char *end, const char *text) {
  while (to < end && (*to++ = *text++)) {}
  return to;
}

/* Executes the dcos-net binary that `cni install` placed next to the relay, or else the packaged one. */
static void run_program(char **argv, char **env) {
  static char path[PATH_MAX + 32];
  static char missing[] = "{\"cniVersion\":\"1.1.0\",\"code\":5,\"msg\":\"cannot run dcos-net\","
                          "\"details\":\"install the plugins again: dcos-net cni install\"}\n";
  long length = sys(READLINKAT, 0, "/proc/self/exe", path, PATH_MAX);
  while (length > 0 && path[length - 1] != '/') length--;
  if (length > 0) append(path + length, path + sizeof path, ".dcos-net-program"), sys(EXECVE, path, argv, env, 0);
  sys(EXECVE, "/usr/bin/dcos-net", argv, env, 0);
  move(WRITE, 1, missing, sizeof missing - 1);
  sys(EXIT, 1, 0, 0, 0);
}

/* Connects to the server. Returns -1 unless it responds in time with the expected protocol version. */
static long open_server(void) {
  static struct { short family; char path[108]; } address = {AF_UNIX, "/run/dcos-net/cni.sock"};
  struct { int fd; short events, happened; } server = {sys(SOCKET, AF_UNIX, STREAM_NONBLOCK_CLOEXEC, 0, 0), POLLIN, 0};
  long patience[] = {GREETING_SECONDS, 0};
  char greeting = 0;
  if (server.fd <= 2 || sys(CONNECT, server.fd, &address, sizeof address, 0) < 0) return -1;
  if (sys(PPOLL, &server, 1, patience, 0) == 1) move(READ, server.fd, &greeting, 1);
  return greeting == GREETING && sys(FCNTL, server.fd, F_SETFL, 0, 0) == 0 ? server.fd : -1;
}

void start(long *stack) {
  char **argv = (char **)(stack + 1), **env = argv + stack[0] + 1, *end = call.bytes + PART;
  if (stack[0] != 1) run_program(argv, env);
  char *input = append(call.bytes, end, argv[0]);
  int has_input = 0;
  for (char **variable = env; *variable; variable++) {
    if (starts(*variable, "CNI_")) input = append(input, end, *variable);
    if (starts(*variable, "CNI_COMMAND=")) has_input = (*variable)[12] && !starts(*variable, "CNI_COMMAND=VERSION");
  }
  long server = has_input && input < end ? open_server() : -1;
  long copy = server < 0 ? -1 : sys(MEMFD_CREATE, "input", 1, 0, 0);
  if (copy < 0) run_program(argv, env);

  call.environment = input - call.bytes;
  call.input = move(READ, 0, input, PART);
  move(SENDTO, server, &call, 8 + call.environment + call.input);
  long length = move(READ, server, &reply, sizeof reply);
  int is_whole = length == 12L + reply.out + reply.err;
  if (is_whole && reply.status != DECLINED) {
    move(WRITE, 2, reply.bytes + reply.out, reply.err);
    sys(EXIT, move(WRITE, 1, reply.bytes, reply.out) == reply.out ? reply.status : 1, 0, 0, 0);
  }
  move(WRITE, copy, input, call.input);
  sys(LSEEK, copy, 0, 0, 0);
  sys(DUP3, copy, 0, 0, 0);
  run_program(is_whole ? argv : (char *[]){argv[0], "--interrupted", 0}, env);
}
