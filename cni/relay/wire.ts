// The protocol between relay.c and the CNI server. Each connection carries one call. Integers are 32-bit little-endian.
//
//   server   protocol version (one byte)
//   relay    environment length, stdin length; argv[0] and each CNI_ variable, all NUL-terminated;
//            stdin
//   server   exit status, stdout length, stderr length; stdout; stderr; then closes the connection

/** Plugins do not read the agent's settings, so this path is fixed, as are the paths of the plugins' lock files. */
export const RELAY_SOCKET = "/run/dcos-net/cni.sock";
export const GREETING = Uint8Array.of(1);
/** The reply to a declined call. The server made no changes, and the relay must run the standalone plugin. */
export const DECLINED: Outcome = { status: 255, stdout: "", stderr: "" };

const HEADER_BYTES = 8;
/** The relay buffers up to 2 MiB each of environment and stdin. */
export const MAX_CALL_BYTES = HEADER_BYTES + (4 << 20);

export interface RelayedCall {
  /** The base name of the relay's argv[0]. */
  readonly name: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdin: Uint8Array;
}

/** The exit status and output that a standalone plugin would have produced. */
export interface Outcome {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Returns undefined if the message is incomplete. */
export function decodeCall(bytes: Buffer): RelayedCall | undefined {
  if (bytes.length < HEADER_BYTES) return undefined;
  const inputAt = HEADER_BYTES + bytes.readUInt32LE(0);
  const end = inputAt + bytes.readUInt32LE(4);
  if (bytes.length < end) return undefined;
  const [path = "", ...variables] = bytes.toString("utf8", HEADER_BYTES, inputAt).split("\0");
  const env: Record<string, string> = {};
  for (const variable of variables) {
    const equals = variable.indexOf("=");
    if (equals > 0) env[variable.slice(0, equals)] = variable.slice(equals + 1);
  }
  return { name: path.slice(path.lastIndexOf("/") + 1), env, stdin: bytes.subarray(inputAt, end) };
}

export function encodeOutcome({ status, stdout, stderr }: Outcome): Buffer {
  const [out, err] = [Buffer.from(stdout), Buffer.from(stderr)];
  return Buffer.concat([new Uint8Array(Uint32Array.of(status, out.length, err.length).buffer), out, err]);
}
