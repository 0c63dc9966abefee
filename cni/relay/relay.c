/*
 * The executable that runtimes start as a plugin. It forwards the call to the agent's CNI server and prints the
 * response. If the server is unavailable or declines the call, the relay executes dcos-net instead. The relay uses no C
 * library, so one binary runs on any distribution. See wire.ts and cni/README.md#design-choices.
 */

#if defined(__x86_64__)
enum syscall : long {
  READ = 0, WRITE = 1, LSEEK = 8, SOCKET = 41, CONNECT = 42, SENDTO = 44, SETSOCKOPT = 54, GETSOCKOPT = 55, EXECVE = 59,
  KILL = 62, FCNTL = 72, EXIT = 231, FSTATAT = 262, READLINKAT = 267, PPOLL = 271, DUP3 = 292, MEMFD_CREATE = 319,
};
constexpr int LINK_COUNT = 0;
__asm__(".globl _start\n_start: mov %rsp, %rdi\n call start\n"
        "trap: mov %r9, %rax\n mov %rcx, %r10\n xor %r9d, %r9d\n syscall\n ret");
#elif defined(__aarch64__)
enum syscall : long {
  DUP3 = 24, FCNTL = 25, LSEEK = 62, READ = 63, WRITE = 64, PPOLL = 73, READLINKAT = 78, FSTATAT = 79, EXIT = 94,
  KILL = 129, SOCKET = 198, CONNECT = 203, SENDTO = 206, SETSOCKOPT = 208, GETSOCKOPT = 209, EXECVE = 221,
  MEMFD_CREATE = 279,
};
constexpr int LINK_COUNT = 1;
__asm__(".globl _start\n_start: mov x0, sp\n bl start\n"
        "trap: mov x8, x5\n mov x5, 0\n svc 0\n ret");
#else
#error "the relay supports only x86-64 and ARM64"
#endif
long trap(long a, long b, long c, long d, long e, enum syscall number);
#define sys5(number, a, b, c, d, e) trap((long)(a), (long)(b), (long)(c), (long)(d), (long)(e), number)
#define sys(number, a, b, c, d) sys5(number, a, b, c, d, 0)

/* Constants of the kernel that are the same on both architectures. */
enum { AF_UNIX = 1, STREAM_NONBLOCK_CLOEXEC = 0x80801, MSG_NOSIGNAL = 0x4000, F_SETFL = 4, POLLIN = 1 };
enum { SOL_SOCKET = 1, SO_PEERCRED = 17, SO_RCVTIMEO = 20, SO_SNDTIMEO = 21, SIGKILL = 9 };
enum { AT_FDCWD = -100, EINTR = 4, EAGAIN = 11, ECONNRESET = 104, PATH_MAX = 4096 };

constexpr long GREETING_SECONDS = 2;
constexpr long SEND_SECONDS = 2;
/* The agent normally replaces a hung server before this time has passed (containers/cni-server/supervisor.ts). */
constexpr long REPLY_SECONDS = 15;
constexpr char GREETING = 1;
constexpr unsigned DECLINED = 255;
constexpr long PART = 2 << 20;

static struct { unsigned environment, input; char bytes[2 * PART]; } call;
static struct { unsigned status, out, err; char bytes[PART]; } reply;
constexpr long CALL_HEADER = sizeof call - sizeof call.bytes;
constexpr long REPLY_HEADER = sizeof reply - sizeof reply.bytes;
static_assert(CALL_HEADER == 8 && REPLY_HEADER == 12, "the headers must match wire.ts");
/* `struct stat`, in which the position of the link count depends on the architecture. */
struct status { long device, inode; unsigned words[32]; };
/* The errno that ended the last `move`, or 0. */
static long move_error;

/*
 * Reads or writes up to `size` bytes and returns the number transferred. Stops early at the end of the file or after an
 * error.
 */
static long move(enum syscall number, long fd, void *bytes, long size) {
  long done = 0, part = 0;
  while (done < size) {
    part = sys(number, fd, (char *)bytes + done, size - done, MSG_NOSIGNAL);
    if (part > 0) done += part;
    else if (part != -EINTR) break;
  }
  move_error = part < 0 ? -part : 0;
  return done;
}

[[noreturn]] static void exit_with(long status) {
  for (;;) sys(EXIT, status, 0, 0, 0);
}

[[nodiscard]] static bool starts(const char *text, const char *prefix) {
  while (*prefix && *text == *prefix) text++, prefix++;
  return !*prefix;
}

/* Copies a string and its NUL terminator, stopping at `end`. Returns the next write position. */
static char *append(char *to, const char *end, const char *text) {
  while (to < end && (*to++ = *text++)) {}
  return to;
}

/* Executes the dcos-net binary that `cni install` placed next to the relay, or else the packaged binary in /usr/bin. */
[[noreturn]] static void run_program(char **argv, char **env) {
  static char path[PATH_MAX + 32];
  static char missing[] = "{\"cniVersion\":\"1.1.0\",\"code\":5,\"msg\":\"cannot run dcos-net\","
                          "\"details\":\"install the plugins again: dcos-net cni install\"}\n";
  long length = sys(READLINKAT, 0, "/proc/self/exe", path, PATH_MAX);
  while (length > 0 && path[length - 1] != '/') length--;
  if (length > 0) append(path + length, path + sizeof path, ".dcos-net-program"), sys(EXECVE, path, argv, env, 0);
  sys(EXECVE, "/usr/bin/dcos-net", argv, env, 0);
  move(WRITE, 1, missing, sizeof missing - 1);
  exit_with(1);
}

[[nodiscard]] static const char *skip_directory(const char *list) {
  while (*list && *list++ != ':') {}
  return list;
}

/* Reads the status of the plugin `name` in the first directory of `list`, and leaves the plugin's path in `path`. */
[[nodiscard]] static bool find_plugin(const char *list, const char *name, char *path, struct status *found) {
  char *to = path;
  while (*list && *list != ':' && to < path + PATH_MAX) *to++ = *list++;
  *to = '/';
  append(to + 1, path + 2 * PATH_MAX, name);
  return to > path && sys(FSTATAT, AT_FDCWD, path, found, 0) == 0;
}

/*
 * A plugin that dcos-net has only added to a directory must not hide the one that the runtime used before, so it
 * executes the next match in CNI_PATH. An added plugin is a separate copy of the relay, whereas a replacement is a link.
 * The search starts after the copy's last occurrence, so two copies cannot execute each other forever.
 */
static void run_hidden_plugin(const char *list, char **env) {
  static char own[PATH_MAX], path[2 * PATH_MAX];
  static struct status self, found;
  const char *name = own + sys(READLINKAT, 0, "/proc/self/exe", own, PATH_MAX - 1), *rest = "";
  if (name <= own) return;
  while (name[-1] != '/') name--;
  if (!starts(name, "bridge") && !starts(name, "firewall") && !starts(name, "host-local") && !starts(name, "portmap"))
    return;
  if (sys(FSTATAT, AT_FDCWD, "/proc/self/exe", &self, 0) < 0 || self.words[LINK_COUNT] != 1) return;
  for (; *list; list = skip_directory(list))
    if (find_plugin(list, name, path, &found) && found.device == self.device && found.inode == self.inode)
      rest = skip_directory(list);
  for (; *rest; rest = skip_directory(rest))
    if (find_plugin(rest, name, path, &found)) sys(EXECVE, path, ((char *[]){path, nullptr}), env, 0);
}

[[nodiscard]] static bool set_timeout(long fd, long option, long seconds) {
  long timeout[] = {seconds, 0};
  return sys5(SETSOCKOPT, fd, SOL_SOCKET, option, timeout, sizeof timeout) == 0;
}

/* Connects to the server. Returns -1 unless the server responds in time with the expected protocol version. */
[[nodiscard]] static long open_server(void) {
  static struct { short family; char path[108]; } address = {AF_UNIX, "/run/dcos-net/cni.sock"};
  struct { int fd; short events, happened; } server = {sys(SOCKET, AF_UNIX, STREAM_NONBLOCK_CLOEXEC, 0, 0), POLLIN, 0};
  long timeout[] = {GREETING_SECONDS, 0};
  char greeting = 0;
  if (server.fd <= 2 || sys(CONNECT, server.fd, &address, sizeof address, 0) < 0) return -1;
  if (sys(PPOLL, &server, 1, timeout, 0) == 1) move(READ, server.fd, &greeting, 1);
  if (!set_timeout(server.fd, SO_SNDTIMEO, SEND_SECONDS)) return -1;
  if (!set_timeout(server.fd, SO_RCVTIMEO, REPLY_SECONDS)) return -1;
  return greeting == GREETING && sys(FCNTL, server.fd, F_SETFL, 0, 0) == 0 ? server.fd : -1;
}

/*
 * Reads the reply and returns its length, or -1 if the server never starts the call. A server that misses the deadline
 * is killed, because it could otherwise resume the call during the retry. The server's exit closes the connection.
 */
[[nodiscard]] static long read_reply(long server) {
  static char stuck[] = "{\"cniVersion\":\"1.1.0\",\"code\":11,\"msg\":\"the CNI server does not respond\","
                        "\"details\":\"the server could not be killed; run: dcos-net status\"}\n";
  long length = move(READ, server, &reply, sizeof reply);
  if (move_error == EAGAIN) {
    struct { int pid, uid, gid; } peer = {-1, 0, 0};
    int size = sizeof peer;
    sys5(GETSOCKOPT, server, SOL_SOCKET, SO_PEERCRED, &peer, &size);
    /* A server in another PID namespace declines every call. */
    if (peer.pid == 0) return -1;
    if (peer.pid > 0) sys(KILL, peer.pid, SIGKILL, 0, 0);
    length += move(READ, server, (char *)&reply + length, sizeof reply - length);
  }
  if (move_error == EAGAIN) {
    move(WRITE, 1, stuck, sizeof stuck - 1);
    exit_with(1);
  }
  /* The kernel resets a connection that is closed with unread data. */
  return length == 0 && move_error == ECONNRESET ? -1 : length;
}

[[noreturn]] void start(long *stack) {
  char **argv = (char **)(stack + 1), **env = argv + stack[0] + 1, *end = call.bytes + PART;
  if (stack[0] != 1) run_program(argv, env);
  char *input = append(call.bytes, end, argv[0]);
  bool has_input = false;
  for (char **variable = env; *variable; variable++) {
    if (starts(*variable, "CNI_PATH=")) run_hidden_plugin(*variable + 9, env);
    if (starts(*variable, "CNI_")) input = append(input, end, *variable);
    if (starts(*variable, "CNI_COMMAND=")) has_input = (*variable)[12] && !starts(*variable, "CNI_COMMAND=VERSION");
  }
  long server = has_input && input < end ? open_server() : -1;
  long copy = server < 0 ? -1 : sys(MEMFD_CREATE, "input", 1, 0, 0);
  if (copy < 0) run_program(argv, env);

  call.environment = input - call.bytes;
  call.input = move(READ, 0, input, PART);
  long size = CALL_HEADER + call.environment + call.input;
  long length = move(SENDTO, server, &call, size) == size ? read_reply(server) : -1;
  bool is_whole = length == REPLY_HEADER + reply.out + reply.err;
  if (is_whole && reply.status != DECLINED) {
    move(WRITE, 2, reply.bytes + reply.out, reply.err);
    exit_with(move(WRITE, 1, reply.bytes, reply.out) == reply.out ? reply.status : 1);
  }
  move(WRITE, copy, input, call.input);
  sys(LSEEK, copy, 0, 0, 0);
  sys(DUP3, copy, 0, 0, 0);
  run_program(is_whole || length < 0 ? argv : (char *[]){argv[0], "--interrupted", nullptr}, env);
}
