import { constants } from "node:fs";
import { lstat, open, stat } from "node:fs/promises";
import { type Clock, systemClock } from "../../lib/clock.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";

const PATH = "/etc/resolv.conf";
const MAX_BYTES = 65_536;
const TIME_LIMIT_MS = 2000;

/** Reads one file of other processes off the main thread, because their file systems and memory can hang. */
export class ProcessFileReader {
  #isReading = false;

  constructor(
    private readonly readFile: (pid: number) => Promise<string>,
    private readonly clock: Clock = systemClock,
  ) {}

  /** Returns an empty string if the file is unreadable. A hung read blocks a pool thread, so no other one starts. */
  async read(pid: number): Promise<string> {
    if (this.#isReading) return "";
    this.#isReading = true;
    const reading = this.readFile(pid)
      .catch(() => "")
      .finally(() => {
        this.#isReading = false;
      });
    return withTimeLimit(TIME_LIMIT_MS, reading, this.clock, async () => "");
  }
}

/** Ignores the host's file, and symbolic links, which the kernel would follow to a file of the host. */
export async function readResolvConf(pid: number): Promise<string> {
  const root = `/proc/${pid}/root`;
  const [directory, own] = [await lstat(`${root}/etc`), await lstat(root + PATH)];
  const host = await stat(PATH).catch(() => undefined);
  if (!directory.isDirectory() || !own.isFile() || (own.dev === host?.dev && own.ino === host.ino)) return "";
  const file = await open(root + PATH, constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOFOLLOW);
  try {
    const { buffer, bytesRead } = await file.read(new Uint8Array(MAX_BYTES), 0, MAX_BYTES, 0);
    return new TextDecoder().decode(buffer.subarray(0, bytesRead));
  } finally {
    await file.close();
  }
}
