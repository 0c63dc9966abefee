import { inNamespace, type Lab, type LabContext } from "./lab.ts";
import type { NodeLayout } from "./layout.ts";

/** The maximum wait for a drain. A host that is stopped or partitioned may never report that the drain has started. */
const MAX_WAIT_MS = 30_000;
const POLL_MS = 200;
const MAX_OUTPUT_BYTES = 16 * 1024 * 1024;

/** The fields of `vip ls --json` that are read here. */
interface Vip {
  readonly backend: readonly { readonly ip: string; readonly weight: number }[];
}

/** Waits until no host sends new connections to these addresses. Prints a note for each host that still does. */
export async function waitForDrain(context: LabContext, lab: Lab, addresses: readonly string[]): Promise<void> {
  const deadline = performance.now() + MAX_WAIT_MS;
  const isActive = ({ backend }: Vip): boolean =>
    backend.some(({ ip, weight }) => weight > 0 && addresses.includes(ip));
  for (const node of lab.nodes) {
    while ((await listVips(context, node)).some(isActive)) {
      if (performance.now() > deadline) {
        context.out.note(`${node.name} still sends connections to the container; stopping it anyway`);
        break;
      }
      await Bun.sleep(POLL_MS);
    }
  }
}

/** Returns no virtual IPs if the host's agent does not respond. */
async function listVips({ kernel, executable }: LabContext, node: NodeLayout): Promise<readonly Vip[]> {
  const { stdout, signalCode } = await inNamespace(kernel, node.netns, (host) =>
    host.enter(() =>
      Bun.spawnSync([executable, "--config", node.config, "vip", "ls", "--json"], {
        env: {},
        timeout: MAX_WAIT_MS,
        maxBuffer: MAX_OUTPUT_BYTES,
      }),
    ),
  );
  const listed: unknown = signalCode || stdout.length === 0 ? [] : JSON.parse(stdout.toString());
  return Array.isArray(listed) ? listed : [];
}
