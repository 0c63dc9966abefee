import { randomInt } from "node:crypto";
import { formatIp, type Ip } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { limitProbeSize } from "../../services/reachability/agent/probe-size.ts";
import type { TraceContext } from "./context.ts";
import { asWarning, type Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";
import { type PingResult, pingAll, pingOnce, SMALL_PING_BYTES } from "./ping.ts";
import { describeRefused } from "./policy.ts";
import { buildFailedHop, explainFailure } from "./reasons.ts";
import { findRoute } from "./route.ts";

/** The tolerated fraction of lost pings. */
const MAX_LOSS = 0.1;
const MIN_MTU = 1280;
const MAX_PING_BYTES = 9000;
/** With partial loss, a captured ping can succeed. */
const MAX_CAPTURES = 3;

export interface PingTarget {
  readonly ip: Ip;
  /** `none` if the trace has no port, so that only pings can show the state of the path. */
  readonly ports: "none" | "reached" | "failed";
  /** True if a full-size TCP segment reached the destination. */
  readonly passesLargeRequest: boolean;
  /** Repeats the connections to a port, and returns the resulting hop if some fail. Absent if no port answers. */
  readonly confirmLoss: (() => Promise<Hop | undefined>) | undefined;
}

/** Pings with small and full-size packets. Firewalls often limit pings, so a port must confirm a loss where it can. */
export async function tracePings(context: TraceContext, origin: TraceOrigin, target: PingTarget): Promise<Hop[]> {
  const route = findRoute(origin, target.ip);
  const link = route && origin.kernel.linkAt(route.link);
  const mtu = link?.kind === "vxlan" ? limitProbeSize(context.config, link.mtu) : (link?.mtu ?? MIN_MTU);
  try {
    const pinged = await pingAll(origin.kernel, target.ip, Math.min(mtu, MAX_PING_BYTES));
    return [await interpret(context, origin, target, pinged)];
  } catch (error) {
    if (!(error instanceof NetError && error.code === "permission")) throw error;
    context.missing.add("packet loss and the path MTU were not tested, because only root can send the pings");
    return [];
  }
}

function pass(text: string): Hop {
  return { hop: "ping", ok: true, text };
}

async function interpret(context: TraceContext, origin: TraceOrigin, target: PingTarget, pinged: PingResult) {
  const { sent, answered, full, delayMs = 0 } = pinged;
  const address = formatIp(target.ip);
  if (answered < sent * (1 - MAX_LOSS)) return interpretLoss(context, origin, target, pinged);
  if (full.answered > 0) {
    const text = `${answered} of ${sent} answered in ${delayMs.toFixed(1)} ms; packets of ${full.bytes} bytes pass`;
    return { ...pass(text), verified: true as const };
  }
  const symptom = `pings of ${full.bytes} bytes to ${address} are lost`;
  const lost = await explainLoss(context, origin, target.ip, `${symptom}, but small pings succeed`, full.bytes);
  const hop = { ...lost, isSizeLimit: true } as const;
  if (!target.passesLargeRequest) return hop;
  // The request shows nothing about large packets in the other direction.
  if (hop.explanation?.direction !== "reply") return pass(`${symptom}, but a full-size TCP request passes`);
  return /icmp/.test(hop.explanation.rule?.text ?? "") ? asWarning(hop) : hop;
}

async function interpretLoss(context: TraceContext, origin: TraceOrigin, target: PingTarget, pinged: PingResult) {
  const { ip, ports, passesLargeRequest } = target;
  const { sent, answered, full } = pinged;
  const address = formatIp(ip);
  const symptom =
    answered === 0
      ? `${address} answered none of ${sent} pings`
      : `${sent - answered} of ${sent} pings to ${address} were lost`;
  const refusal = answered === 0 ? await context.findPolicyRefusal(origin, address, "icmp") : undefined;
  if (ports === "none") return refusal ?? explainLoss(context, origin, ip, symptom, SMALL_PING_BYTES);
  if (ports === "reached" && full.answered === 0 && !passesLargeRequest) noteUntestedSize(context, address);
  if (refusal !== undefined) return pass(describeRefused(refusal, `pings to ${address}`));
  // The failed connection already has the evidence.
  if (ports === "failed") return buildFailedHop("ping", symptom, undefined);
  if (answered === 0) return pass(`${address} does not answer pings`);
  if (!target.confirmLoss) return asWarning(await explainLoss(context, origin, ip, symptom, SMALL_PING_BYTES));
  return (await target.confirmLoss()) ?? pass(`${symptom}, but the TCP or UDP probes show no loss`);
}

export function noteUntestedSize({ missing }: TraceContext, address: string): void {
  missing.add(`full-size packets to ${address} were not tested, because pings do not pass`);
}

async function explainLoss(context: TraceContext, origin: TraceOrigin, ip: Ip, symptom: string, bytes: number) {
  const address = formatIp(ip);
  for (let round = 0; round < MAX_CAPTURES; round++) {
    const identifier = randomInt(1, 65_536);
    const flow = { protocol: "icmp", sourcePort: identifier } as const;
    const send = () => pingOnce(origin.kernel, ip, identifier, bytes);
    const { outcome: isAnswered, capture } = await context.capturer.fromOrigin(origin, flow, { ip }, send);
    if (!isAnswered) return buildFailedHop("ping", symptom, explainFailure(context, { address, capture }), capture);
  }
  return buildFailedHop("ping", symptom, explainFailure(context, { address, capture: undefined }));
}
