import { toListenerObservations } from "../../agent/diagnosis/container-problems.ts";
import { type ContainerInspection, inspectContainers } from "../../agent/diagnosis/containers.ts";
import { findNodeByAddress } from "../../api/nodes.ts";
import type { CaptureResult } from "../../diagnosis/evidence/model.ts";
import { type Finding, formatFinding } from "../../diagnosis/finding.ts";
import { diagnoseListener } from "../../diagnosis/listening.ts";
import { NO_ANSWER } from "../../kernel/client-socket.ts";
import { contains, parseIp, tryParsePrefix } from "../../lib/address.ts";
import type { TraceContext } from "./context.ts";
import type { Hop } from "./hop.ts";

export interface Reason {
  readonly cause: string;
  readonly remedy?: string | undefined;
}

const OUTCOMES: Readonly<Record<string, string>> = {
  [NO_ANSWER]: "does not respond",
  ECONNREFUSED: "refuses connections",
};

/** Describes a failed probe as a phrase that follows the name of its target. */
export function describeOutcome(result: string): string {
  return OUTCOMES[result] ?? (/^E[A-Z]+$/.test(result) ? `is unreachable (${result})` : `failed: ${result}`);
}

export function buildFailedHop(hop: string, symptom: string, reason: Reason | undefined, capture?: CaptureResult): Hop {
  const text = reason === undefined ? symptom : `${symptom}: ${reason.cause}`;
  return { hop, ok: false, text, ...(reason?.remedy !== undefined && { remedy: reason.remedy }), ...capture };
}

/** A failed probe. */
export interface Failure {
  /** The address at which the probe should have arrived. */
  readonly address: string;
  /** Set if a TCP connection to this port was refused. */
  readonly refusedPort?: number | undefined;
  readonly capture: CaptureResult | undefined;
}

/**
 * Explains a failed probe from observations only: the kernel's evidence, the state of the destination's container, or
 * else the last point where the packet was seen.
 */
export function explainFailure(context: TraceContext, { address, refusedPort, capture }: Failure): Reason | undefined {
  const explanation = capture?.explanation;
  if (explanation?.kind === "rule" || explanation?.kind === "diverted") return explanation;
  const container = diagnoseContainer(context, address, refusedPort);
  if (container !== undefined) return container;
  // The agent on another node knows the addresses that its containers listen on.
  const reported = context.findings.find(({ object }) => refusedPort && namesEndpoint(object, address, refusedPort));
  if (reported !== undefined) return { cause: formatFinding(reported), remedy: reported.remedy };
  if (explanation?.kind === "drop" || refusedPort !== undefined) return explanation;
  const related = findPathFinding(context, address);
  if (related === undefined) return explanation;
  const cause = [explanation?.cause ?? [], `the agent reports: ${formatFinding(related)}`].flat().join("; ");
  return { cause, remedy: related.remedy };
}

function diagnoseContainer(context: TraceContext, address: string, port: number | undefined): Reason | undefined {
  const { kernel, missing, nodes } = context;
  if (process.geteuid?.() !== 0) {
    if (findNodeByAddress(nodes, address)?.self) missing.add("only root can inspect the sockets of containers");
    return undefined;
  }
  const bridges = kernel.links().flatMap(({ kind, name }) => (kind === "bridge" ? name : []));
  const [container, other] = [...inspectContainers(kernel, bridges)]
    .flat()
    .filter(({ addresses }) => addresses.some(({ ip }) => ip === address));
  if (container === undefined) return undefined;
  if (other !== undefined) return duplicateAddressReason(address, other, container);
  return port === undefined
    ? undefined
    : diagnoseListener({ address, port, protocol: "tcp" }, toListenerObservations(container));
}

function duplicateAddressReason(address: string, container: ContainerInspection, other: ContainerInspection): Reason {
  const { id, pid, link, addresses } = container;
  const prefix = addresses.find(({ ip }) => ip === address)?.prefix ?? address;
  return {
    cause: `containers ${other.id} and ${id} both have this address`,
    remedy: `remove the address from one container: \`nsenter --net=/proc/${pid}/ns/net ip address del ${prefix} dev ${link}\``,
  };
}

/** Returns true if a finding's object names the address, and names no other port. */
function namesEndpoint(object: string, address: string, port: number): boolean {
  const words = object.split(/[\s(),]+/);
  return [address, `${address}:${port}`, `[${address}]:${port}`].some((name) => words.includes(name));
}

/** Returns a failing network finding about the other node that has the address, or about its subnet. */
function findPathFinding({ nodes, findings }: TraceContext, address: string): Finding | undefined {
  const node = findNodeByAddress(nodes, address);
  if (node === undefined || node.self === true) return undefined;
  // An agent of an older release reports no area or subjects.
  return findings.find(
    ({ severity, area, subjects, object }) =>
      severity === "failing" &&
      area === "network" &&
      (subjects.some(({ type, id }) => type === "node" && id === node.id) || subnetContains(object, address)),
  );
}

function subnetContains(subnet: string, address: string): boolean {
  const prefix = tryParsePrefix(subnet);
  return prefix !== undefined && contains(prefix, parseIp(address));
}
