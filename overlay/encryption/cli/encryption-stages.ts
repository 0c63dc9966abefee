import type { EncryptionMode } from "../../../cluster/definition/kinds/encryption.ts";
import type { Clock } from "../../../lib/clock.ts";
import { NetError } from "../../../lib/error.ts";
import { formatList, truncateList } from "../../../lib/log.ts";
import type { ModeRequest } from "../api/encryption.ts";
import { type EncryptionStatus, type NodeEncryptionStatus, requireNoNat, requireNoObstacles } from "../status.ts";

const POLL_INTERVAL_MS = 250;
/** Covers one repeated handshake. A tunnel that is still down after this time without progress is blocked. */
const SETTLE_MS = 10_000;
const MAX_NAMES_SHOWN = 10;

export interface StageOptions {
  /** Reads the status, or sets the mode if there is a body. */
  readonly request: (body?: ModeRequest) => Promise<EncryptionStatus>;
  readonly note: (text: string) => void;
  readonly clock: Pick<Clock, "monotonic">;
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
  if (target !== "required" && status.mode === "required") requireNoNat(status, tried);
  const needsPreferred = target !== "preferred" && (target === "required") !== (status.mode === "required");
  for (const mode of needsPreferred ? (["preferred", target] as const) : [target]) {
    await options.request({ mode, ...(port !== undefined && { port }) });
    options.note(`set the mode to ${mode}`);
    status = await waitForStage(mode, target, options);
  }
  return status;
}

async function waitForStage(mode: EncryptionMode, target: EncryptionMode, options: StageOptions) {
  const { request, note, clock, timeoutMs } = options;
  const tried = `set the encryption mode to ${target}`;
  const deadline = clock.monotonic() + timeoutMs;
  const hasSettled = trackSettling(deadline);
  for (let printed = ""; ; await Bun.sleep(POLL_INTERVAL_MS)) {
    const status = await request();
    if (status.mode !== mode) {
      const reason = `a concurrent change set the mode to ${status.mode}`;
      throw new NetError("conflict", { tried, reason, remedy: "run the command again to replace that mode" });
    }
    const stopped = `${tried} (the mode is now ${mode})`;
    if (target === "required" && mode !== "required") requireNoObstacles(status, stopped, true);
    const pending = describePending(status, target);
    if (pending === undefined) return status;
    const now = clock.monotonic();
    // The mode `preferred` is in effect even if some tunnels stay in plaintext.
    if (target === "preferred" && hasSettled(pending.probing, now)) return status;
    if (now > deadline) {
      const remedy = `${pending.remedy}; then run the command again`;
      throw new NetError("timeout", { tried: stopped, reason: `still ${pending.step}${pending.cause}`, remedy });
    }
    if (pending.step !== printed) note(pending.step);
    printed = pending.step;
  }
}

/** Returns a check that passes once the number of nodes that are still probing has stopped falling. */
function trackSettling(deadline: number): (probing: number | undefined, now: number) => boolean {
  let lowest = { probing: Number.POSITIVE_INFINITY, at: 0 };
  return (probing, now) => {
    if (probing === undefined) return false;
    if (probing < lowest.probing) lowest = { probing, at: now };
    return now > Math.min(deadline, lowest.at + SETTLE_MS);
  };
}

/** Nodes that cannot encrypt do not hold up `preferred`, because they are expected to stay on VXLAN. */
function describePending({ mode, nodes }: EncryptionStatus, target: EncryptionMode) {
  const capable = nodes.filter((node) => {
    const isExcluded = node.tunnel?.reason === "removed" || (mode !== "off" && node.obstacle?.isLasting === true);
    return node.alive && node.mode !== undefined && !isExcluded;
  });
  // A node keeps its WireGuard device until all traffic has moved back to VXLAN. An absent node cannot move its
  // traffic, so the devices may remain until that node returns.
  const keepsDevices = nodes.some(({ alive, implementation }) => !alive && implementation !== undefined);
  const isDraining = ({ implementation, tunnel }: NodeEncryptionStatus) =>
    keepsDevices ? tunnel?.state === "encrypted" : implementation !== undefined;
  const switching = capable.filter((node) => node.mode !== mode || (mode === "off" && isDraining(node)));
  const isEncrypting = mode !== "off" && target !== "off";
  const probing = capable.filter(
    ({ obstacle, tunnel }) => obstacle !== undefined || tunnel?.reason === "one-way" || tunnel?.reason === "switching",
  );
  if (switching.length > 0) {
    const remedy = "run `dcos-net status` on these nodes";
    return {
      step: `waiting for ${listNames(switching)} to apply the mode ${mode}`,
      cause: "",
      remedy,
      probing: undefined,
    };
  }
  const [first] = probing;
  if (!isEncrypting || first === undefined) return undefined;
  const { cause, remedy } = first.obstacle ?? first.tunnel ?? {};
  const step = `waiting for ${listNames(probing)} to encrypt all tunnels`;
  return { step, cause: ` (${cause})`, remedy, probing: probing.length };
}

/** Describes the nodes and tunnels that a completed change has not reached. */
export function describeExceptions({ mode, nodes }: EncryptionStatus): string[] {
  const absent = nodes.filter((node) => !node.alive && (node.mode ?? mode) !== mode);
  const causes = nodes.flatMap(({ alive, obstacle }) => (mode === "preferred" && alive && obstacle?.cause) || []);
  return [
    ...(causes.length === 0 ? [] : ["Some traffic stays in plaintext:"]),
    ...truncateList(causes, MAX_NAMES_SHOWN).map((cause) => `  ${cause}`),
    ...(absent.length === 0 ? [] : [`These nodes keep their previous mode until they return: ${listNames(absent)}.`]),
  ];
}

function listNames(nodes: readonly NodeEncryptionStatus[]): string {
  const names = nodes.map(({ name }) => name);
  return formatList(names);
}
