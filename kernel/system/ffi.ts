import { CString, dlopen, FFIType, type Pointer, ptr, read, toArrayBuffer } from "bun:ffi";
import { NetError } from "../../lib/error.ts";
import { errnoError } from "./errno.ts";

/** A system call argument: a non-negative integer, a null pointer or a buffer that the caller keeps alive. */
export type Argument = number | Uint8Array | null;

/**
 * System call numbers for [x86-64 (asm/unistd_64.h), arm64 (asm-generic/unistd.h)]. Each call must exist on both
 * architectures, which rules out `open`, `unlink` and `poll`. All but `bpf` and `membarrier` exist in Linux 3.10.
 */
const SYSCALL_NUMBERS = {
  read: [0, 63],
  write: [1, 64],
  close: [3, 57],
  rt_sigprocmask: [14, 135],
  ioctl: [16, 29],
  ftruncate: [77, 46],
  socket: [41, 198],
  sendto: [44, 206],
  recvfrom: [45, 207],
  sendmsg: [46, 211],
  recvmsg: [47, 212],
  bind: [49, 200],
  connect: [42, 203],
  listen: [50, 201],
  accept4: [288, 242],
  shutdown: [48, 210],
  getsockname: [51, 204],
  socketpair: [53, 199],
  setsockopt: [54, 208],
  getsockopt: [55, 209],
  fcntl: [72, 25],
  flock: [73, 32],
  capget: [125, 90],
  capset: [126, 91],
  prctl: [157, 167],
  umount2: [166, 39],
  exit_group: [231, 94],
  mount: [165, 40],
  gettid: [186, 178],
  clock_gettime: [228, 113],
  getdents64: [217, 61],
  epoll_ctl: [233, 21],
  openat: [257, 56],
  mkdirat: [258, 34],
  newfstatat: [262, 79],
  unlinkat: [263, 35],
  renameat: [264, 38],
  ppoll: [271, 73],
  unshare: [272, 97],
  utimensat: [280, 88],
  epoll_pwait: [281, 22],
  eventfd2: [290, 19],
  epoll_create1: [291, 20],
  recvmmsg: [299, 243],
  sendmmsg: [307, 269],
  prlimit64: [302, 261],
  setns: [308, 268],
  bpf: [321, 280],
  membarrier: [324, 283],
} as const;

export type SystemCall = keyof typeof SYSCALL_NUMBERS;

const ARCHITECTURE = process.arch === "arm64" ? 1 : 0;

/** Binds syscall(2) instead of each libc wrapper, because every symbol adds 14 µs to the startup of a CNI call. */
const libc = dlopen("libc.so.6", {
  syscall: {
    args: [FFIType.i64_fast, FFIType.ptr, FFIType.ptr, FFIType.ptr, FFIType.ptr, FFIType.ptr],
    returns: FFIType.i64_fast,
  },
  __errno_location: { args: [], returns: FFIType.ptr },
}).symbols;

const EINTR = 4;
const errnoLocation = libc.__errno_location() as Pointer;

/** Omitted arguments default to 0. */
type Arguments = readonly [a?: Argument, b?: Argument, c?: Argument, d?: Argument, e?: Argument];

/**
 * Makes a system call and returns its result or a negative errno. Retries on EINTR, except for `close`: Linux has
 * already released the descriptor, and another thread may have reused it.
 * errno is read immediately, before another call can overwrite it. The arguments are separate parameters to avoid
 * allocating an array on every call.
 */
export function trySystemCall(
  name: SystemCall,
  a: Argument = 0,
  b: Argument = 0,
  c: Argument = 0,
  d: Argument = 0,
  e: Argument = 0,
): number {
  for (;;) {
    const result = Number(
      libc.syscall(
        SYSCALL_NUMBERS[name][ARCHITECTURE],
        a as Pointer,
        b as Pointer,
        c as Pointer,
        d as Pointer,
        e as Pointer,
      ),
    );
    if (result !== -1) return result;
    const errno = read.i32(errnoLocation, 0);
    if (errno !== EINTR || name === "close") return -errno;
  }
}

/** Like {@link trySystemCall}, but throws a NetError for the operation `tried`. */
export function systemCall(tried: string, name: SystemCall, ...args: Arguments): number {
  const result = trySystemCall(name, ...args);
  if (result < 0) throw errnoError(-result, { tried });
  return result;
}

/** Returns a buffer's address for use in a C struct. The caller must keep the buffer alive. */
export function bufferAddress(bytes: Uint8Array): number {
  return Number(ptr(bytes));
}

/** Shared memory from mmap(2). Accessing `buffer` after `unmap` crashes the process. */
export interface Mapping {
  readonly buffer: ArrayBuffer;
  unmap(): void;
}

const [PROT_READ, PROT_WRITE, MAP_SHARED] = [1, 2, 1];
let memoryFunctions: ReturnType<typeof openMemoryFunctions> | undefined;

/** mmap takes six arguments, one more than {@link trySystemCall} passes. */
function openMemoryFunctions() {
  return dlopen("libc.so.6", {
    getpagesize: { args: [], returns: "i32" },
    mmap: { args: ["ptr", "u64", "i32", "i32", "i32", "i64"], returns: FFIType.i64_fast },
    munmap: { args: ["ptr", "u64"], returns: "i32" },
  }).symbols;
}

export function pageBytes(): number {
  memoryFunctions ??= openMemoryFunctions();
  return memoryFunctions.getpagesize();
}

/** Maps `bytes` bytes of a descriptor, from `offset` on. Throws a NetError for the operation `tried`. */
export function mapShared(tried: string, fd: number, offset: number, bytes: number, isWritable: boolean): Mapping {
  memoryFunctions ??= openMemoryFunctions();
  const { mmap, munmap } = memoryFunctions;
  const address = Number(mmap(null, bytes, PROT_READ | (isWritable ? PROT_WRITE : 0), MAP_SHARED, fd, offset));
  if (address === -1) throw errnoError(read.i32(errnoLocation, 0), { tried });
  return { buffer: toArrayBuffer(address as Pointer, 0, bytes), unmap: () => munmap(address as Pointer, bytes) };
}

/**
 * Exits immediately, skipping about 0.5 ms of runtime cleanup. Buffered output is lost, so callers must write with
 * direct system calls.
 */
export function exitNow(status: number): never {
  trySystemCall("exit_group", status);
  throw new Error("exit_group returned");
}

/** Returns the free pages of the C heap to the kernel. Bun has its own heap, but libnftables uses this one. */
export function trimCHeap(): void {
  const library = dlopen("libc.so.6", { malloc_trim: { args: ["u64"], returns: "i32" } });
  library.symbols.malloc_trim(0);
  library.close();
}

/** An opaque pointer to a libnftables context. */
export type NftContext = Pointer | bigint;

/** The libnftables functions that dcos-net calls (libnftables(3)). */
export interface LibNftables {
  /** Creates a context in the current network namespace. Returns undefined if the library cannot open a socket. */
  newContext(): NftContext | undefined;
  freeContext(context: NftContext): void;
  setJsonOutput(context: NftContext, on: boolean): void;
  /** Includes rule handles in text listings. */
  showHandles(context: NftContext): void;
  /** Runs NUL-terminated commands. Returns 0 on success. */
  run(context: NftContext, commands: Uint8Array): number;
  output(context: NftContext): string;
  errors(context: NftContext): string;
}

let nftablesLibrary: LibNftables | undefined;

/**
 * Loads libnftables on first use, because most CNI calls do not need the library. If the library is missing, throws a
 * NetError that names the package to install.
 */
export function libNftables(): LibNftables {
  nftablesLibrary ??= loadNftables();
  return nftablesLibrary;
}

const NFT_CTX_OUTPUT_HANDLE = 8;
const NFT_CTX_OUTPUT_JSON = 16;

/** The option of mallopt(3), and its initial value. */
const [M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES] = [-3, 128 << 10];

/**
 * libnftables allocates 2 MB for each transaction. Unless the threshold is fixed, glibc raises it after the first one,
 * and then keeps such buffers on its heap, where about 5 MB stay resident.
 */
function fixMmapThreshold(): void {
  const { mallopt } = dlopen("libc.so.6", { mallopt: { args: ["i32", "i32"], returns: "i32" } }).symbols;
  mallopt(M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
}

function loadNftables(): LibNftables {
  fixMmapThreshold();
  let symbols: ReturnType<typeof openNftables>;
  try {
    symbols = inRootDirectory(openNftables);
  } catch (cause) {
    throw new NetError("unavailable", {
      tried: "load libnftables.so.1",
      reason: cause instanceof Error ? cause.message : String(cause),
      remedy: "install the library (Debian: libnftables1, Fedora: nftables)",
      cause,
    });
  }
  // In libnftables 0.9.8, all contexts share a global table. Creating a context reallocates the table, and freeing any
  // context frees the table. To keep the table valid, create a spare context whenever a context is freed, and keep the
  // spare until the next context is needed.
  const isShared = inRootDirectory(isOldNftables);
  const spares: Pointer[] = [];
  return {
    newContext() {
      const spare = spares.pop();
      if (spare !== undefined) symbols.nft_ctx_free(spare);
      const context = symbols.nft_ctx_new(0);
      if (context === null) return undefined;
      symbols.nft_ctx_buffer_output(context);
      symbols.nft_ctx_buffer_error(context);
      return context;
    },
    freeContext(context) {
      symbols.nft_ctx_free(context as Pointer);
      const spare = isShared ? symbols.nft_ctx_new(0) : null;
      if (spare !== null) spares.push(spare as Pointer);
    },
    setJsonOutput: (context, on) => symbols.nft_ctx_output_set_flags(context as Pointer, on ? NFT_CTX_OUTPUT_JSON : 0),
    showHandles: (context) => symbols.nft_ctx_output_set_flags(context as Pointer, NFT_CTX_OUTPUT_HANDLE),
    run: (context, commands) => symbols.nft_run_cmd_from_buffer(context as Pointer, commands),
    output: (context) => readCString(symbols.nft_ctx_get_output_buffer(context as Pointer)),
    errors: (context) => readCString(symbols.nft_ctx_get_error_buffer(context as Pointer)),
  };
}

/**
 * Runs `load` with / as the working directory. If a system library is missing, Bun searches the working directory,
 * where an untrusted user could have placed a malicious library.
 */
function inRootDirectory<T>(load: () => T): T {
  const previousDirectory = process.cwd();
  process.chdir("/");
  try {
    return load();
  } finally {
    process.chdir(previousDirectory);
  }
}

/** The library has no version API, so probe for a function that was added in libnftables 1.0.2. */
function isOldNftables(): boolean {
  try {
    dlopen("libnftables.so.1", { nft_ctx_get_optimize: { args: ["ptr"], returns: "u32" } });
    return false;
  } catch {
    return true;
  }
}

function openNftables() {
  return dlopen("libnftables.so.1", {
    nft_ctx_new: { args: ["u32"], returns: "ptr" },
    nft_ctx_free: { args: ["ptr"], returns: "void" },
    nft_ctx_buffer_output: { args: ["ptr"], returns: "i32" },
    nft_ctx_buffer_error: { args: ["ptr"], returns: "i32" },
    nft_ctx_output_set_flags: { args: ["ptr", "u32"], returns: "void" },
    nft_run_cmd_from_buffer: { args: ["ptr", "ptr"], returns: "i32" },
    nft_ctx_get_output_buffer: { args: ["ptr"], returns: "ptr" },
    nft_ctx_get_error_buffer: { args: ["ptr"], returns: "ptr" },
  }).symbols;
}

function readCString(pointer: Pointer | bigint | null): string {
  return pointer === null ? "" : new CString(pointer as Pointer).toString();
}
