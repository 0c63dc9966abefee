// What relay.c and the CNI server say to each other, one call for each connection. Numbers have 32 bits, little-endian.
//
//   server   one byte: the version of these messages
//   relay    length of environment, length of input; the path it was started by and each CNI_ variable, all ending in a
//            zero; standard input
//   server   exit status, length of standard output, length of standard error; both texts; then it closes

/** Plugins get no settings, so the place is fixed, as that of their locks is. */
export const RELAY_SOCKET = "/run/dcos-net/cni.sock";
export const GREETING = Uint8Array.of(1);
/** Tells the relay that nothing was done, and that the program is to carry the call out. */
export const DECLINED: Outcome = { status: 255, stdout: "", stderr: "" };

const HEADER_BYTES = 8;
/** The relay has room for 2 MiB of each part. */
export const MAX_CALL_BYTES = HEADER_BYTES + (4 << 20);

/** A call that a relay has handed over. */
export interface RelayedCall {
  /** The name that the relay was started by. */
  readonly name: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdin: Uint8Array;
}

/** What a process of its own would have left. */
export interface Outcome {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Undefined while a part is still to come. */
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
