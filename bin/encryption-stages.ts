import type { ModeRequest } from "../api/encryption.ts";
import type { EncryptionMode } from "../cluster/definition/kinds/encryption.ts";
import { type EncryptionStatus, type NodeEncryptionStatus, requireNoObstacles } from "../diagnosis/encryption.ts";
import { NetError } from "../lib/error.ts";
import { truncateList } from "../lib/log.ts";

const POLL_INTERVAL_MS = 250;
const MAX_NAMES_SHOWN = 10;

export interface StageOptions {
  /** Reads the status, or sets the mode if there is a body. */
  readonly request: (body?: ModeRequest) => Promise<EncryptionStatus>;
  readonly note: (text: string) => void;
  /** The time limit of each stage. */
  readonly timeoutMs: number;
}

/**
 * Takes the cluster to `target`. A change to or from `required` passes through `preferred`, in which every node accepts
 * both tunnels. Each stage is safe to stay in, so the caller may be interrupted at any time.
 */
export async function changeEncryption(
  target: EncryptionMode,
  port: number | undefined,
  options: StageOptions,
): Promise<EncryptionStatus> {
  const tried = `set the encryption mode to ${target}`;
  let status = await options.request();
  if (target === "required" && status.mode !== "required") requireNoObstacles(status, tried, true);
  const needsPreferred = target !== "preferred" && (target === "required") !== (status.mode === "required");
  for (const mode of needsPreferred ? (["preferred", target] as const) : [target]) {
    await options.request({ mode, ...(port !== undefined && { port }) });
    options.note(`set the mode to ${mode}`);
    status = await waitForStage(mode, target, options);
  }
  return status;
}

async function waitForStage(mode: EncryptionMode, target: EncryptionMode, { request, note, timeoutMs }: StageOptions) {
  const tried = `set the encryption mode to ${target}`;
  const deadline = performance.now() + timeoutMs;
  for (let printed = ""; ; await Bun.sleep(POLL_INTERVAL_MS)) {
    const status = await request();
    if (status.mode !== mode) {
      const said = `a concurrent change set the mode to ${status.mode}`;
      throw new NetError("conflict", { tried, said, remedy: "run the command again to replace that mode" });
    }
    const stopped = `${tried} (the mode is now ${mode})`;
    if (target === "required" && mode !== "required") requireNoObstacles(status, stopped, true);
    const pending = describePending(status, target);
    if (pending === undefined) return status;
    if (performance.now() > deadline) {
      const remedy = `${pending.remedy}; then run the command again`;
      throw new NetError("timeout", { tried: stopped, said: `still ${pending.step}${pending.cause}`, remedy });
    }
    if (pending.step !== printed) note(pending.step);
    printed = pending.step;
  }
}

/** Nodes that cannot encrypt do not hold up `preferred`, because they are expected to stay on VXLAN. */
function describePending({ mode, nodes }: EncryptionStatus, target: EncryptionMode) {
  const capable = nodes.filter((node) => {
    const isExcluded = node.tunnel?.reason === "removed" || (mode !== "off" && node.obstacle?.isLasting === true);
    return node.alive && node.mode !== undefined && !isExcluded;
  });
  // A node keeps its WireGuard device until all traffic has moved back to VXLAN.
  const switching = capable.filter((node) => node.mode !== mode || (mode === "off" && node.implementation));
  const isEncrypting = mode !== "off" && target !== "off";
  const probing = capable.filter(
    ({ obstacle, tunnel }) => obstacle !== undefined || tunnel?.reason === "one-way" || tunnel?.reason === "switching",
  );
  if (switching.length > 0) {
    const remedy = "run `dcos-net status` on these nodes";
    return { step: `waiting for ${listNames(switching)} to apply the mode ${mode}`, cause: "", remedy };
  }
  const [first] = probing;
  if (!isEncrypting || first === undefined) return undefined;
  const { cause, remedy } = first.obstacle ?? first.tunnel ?? {};
  return { step: `waiting for ${listNames(probing)} to encrypt all tunnels`, cause: ` (${cause})`, remedy };
}

function listNames(nodes: readonly NodeEncryptionStatus[]): string {
  const names = nodes.map(({ name }) => name);
  return truncateList(names, MAX_NAMES_SHOWN).join(", ");
}
