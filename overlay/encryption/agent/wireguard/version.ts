import type { Link } from "../../../../kernel/kernel.ts";
import { readStart } from "../../../../lib/clients/stream.ts";
import { type EncryptionProblem, WIREGUARD_DEVICE } from "../../model.ts";

/** The first release with TUN and UDP offloads. Each version is 0.0 and a date, so versions sort as text. */
const MIN_FAST_VERSION = "0.0.20250515";
const VERSION_TIMEOUT_MS = 5000;

/** Returns the version of a running wireguard-go, even if its file has been replaced since. Never rejects. */
export async function readProcessVersion(pid: number): Promise<string | undefined> {
  try {
    const child = Bun.spawn([`/proc/${pid}/exe`, "--version"], {
      env: {},
      stdio: ["ignore", "pipe", "ignore"],
      timeout: VERSION_TIMEOUT_MS,
      killSignal: "SIGKILL",
    });
    return parseVersion(await readStart(child.stdout));
  } catch {
    return undefined;
  }
}

export function parseVersion(output: string): string | undefined {
  return /^wireguard-go v(0\.0\.\d{8})\b/.exec(output)?.[1];
}

/** A build from between two releases prints the earlier version, so a link with offloads overrules the version. */
export function findVersionNotice(
  version: string | undefined,
  link: Pick<Link, "hasTunOffloads">,
): EncryptionProblem | undefined {
  if (version === undefined || version >= MIN_FAST_VERSION || link.hasTunOffloads) return undefined;
  return {
    cause: `wireguard-go ${version} has no offloads, so TCP streams need several times more CPU time`,
    remedy: `load the kernel module (modprobe wireguard), or install wireguard-go ${MIN_FAST_VERSION} or later; then run \`ip link delete ${WIREGUARD_DEVICE}\`, which interrupts the tunnel until the agent has recreated it`,
  };
}
