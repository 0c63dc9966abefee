import { type Finding, formatFinding } from "../../agent/health/finding.ts";
import { findNodeByAddress } from "../../agent/http/nodes.ts";
import { NO_ANSWER } from "../../kernel/sockets/client.ts";
import { contains, parseIp, tryParsePrefix } from "../../lib/address.ts";
import { type ContainerInspection, inspectContainers } from "../agent/containers.ts";
import { isConclusive } from "../canary/report.ts";
import type { CaptureResult, Explanation } from "../evidence/model.ts";
import { diagnoseListener } from "../listening.ts";
import type { TraceContext } from "./context.ts";
import { findLastRequest } from "./datagram.ts";
import type { Hop } from "./hop.ts";
import type { Connection, Protocol } from "./probe.ts";

export interface Reason {
  readonly cause: string;
  readonly remedy?: string | undefined;
}

const OUTCOMES: Readonly<Record<string, string>> = {
  [NO_ANSWER]: "does not respond",
  ECONNREFUSED: "refuses connections",
  EPERM: "is blocked by the sender's kernel (EPERM)",
};

/** Describes a failed probe as a phrase that follows the name of its target. */
export function describeOutcome(result: string, protocol: Protocol): string {
  if (protocol === "udp" && result === "ECONNREFUSED") return "refuses datagrams";
  return OUTCOMES[result] ?? (/^E[A-Z]+$/.test(result) ? `is unreachable (${result})` : `failed: ${result}`);
}

export function buildFailedHop(hop: string, symptom: string, reason: Reason | undefined, capture?: CaptureResult): Hop {
  const text = reason === undefined ? symptom : `${symptom}: ${reason.cause}`;
  const isSighting = reason === capture?.explanation && !isConclusive(capture?.explanation);
  const isSymptom = reason?.remedy === undefined && (reason === undefined || isSighting);
  return {
    hop,
    ok: false,
    text,
    ...(reason?.remedy !== undefined && { remedy: reason.remedy }),
    ...(isSymptom && { isSymptom }),
    ...capture,
  };
}

/** A failed probe. */
export interface Failure {
  /** The address at which the probe should have arrived. */
  readonly address: string;
  /** Set if the probe was refused. */
  readonly refused?: Pick<Connection, "protocol" | "port"> | undefined;
  readonly capture: CaptureResult | undefined;
}

/**
 * Explains a failed probe from observations only: the kernel's evidence, the state of the destination's container, or
 * else the last point where the packet was seen.
 */
export function explainFailure(context: TraceContext, { address, refused, capture }: Failure): Reason | undefined {
  const explanation = capture?.explanation;
  // For two local containers with one address, the inspection below can name both.
  const mayBeDuplicate = ["wrong-mac", "duplicate-address"].includes(explanation?.reason ?? "");
  // Only the agent's finding knows the overlay's whole range, which its command exempts from the route.
  const detour = explanation?.reason === "detour" && findPathFinding(context, address);
  if (detour && detour.kind === "detour") return { cause: explanation.cause, remedy: detour.remedy };
  if (isPathFault(explanation) && !mayBeDuplicate) return explanation;
  // A refusal can come from another place than the destination, whose sockets then explain nothing.
  const arrival = capture && findLastRequest(capture)?.event.packet;
  const hasArrived =
    arrival === undefined || (arrival.destination === address && arrival.destinationPort === refused?.port);
  const closed = hasArrived ? refused : undefined;
  const container = diagnoseContainer(context, address, closed);
  if (container !== undefined) return container;
  // The agent on another node knows the addresses that its containers listen on.
  const reported = context.findings.find(
    ({ area, object, isSymptom }) =>
      closed && !isSymptom && area !== "network" && namesEndpoint(object, address, closed.port),
  );
  if (reported !== undefined) return { cause: formatFinding(reported), remedy: reported.remedy };
  if (explanation?.kind === "drop" || refused !== undefined) return explanation;
  const related = findPathFinding(context, address) ?? findAbsentAgent(context, address);
  if (related === undefined) return explanation;
  const cause = [explanation?.cause ?? [], `the agent reports: ${formatFinding(related)}`].flat().join("; ");
  // The remedy for a symptom is to run this trace.
  return { cause, remedy: explanation?.remedy ?? (related.isSymptom ? undefined : related.remedy) };
}

/** Returns true if the kernel stopped or diverted the packet for another reason than a closed port. */
export function isPathFault(explanation: Explanation | undefined): boolean {
  return isConclusive(explanation) && explanation.reason !== "no-listener";
}

function diagnoseContainer(context: TraceContext, address: string, closed: Failure["refused"]): Reason | undefined {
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
  return closed && diagnoseListener({ address, ...closed }, container.sockets);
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

/** Returns a failing network finding about the other node that has the address, or its subnet. Causes come first. */
function findPathFinding({ nodes, findings }: TraceContext, address: string): Finding | undefined {
  const node = findNodeByAddress(nodes, address);
  if (node === undefined || node.self === true) return undefined;
  return findings.find(
    ({ kind, blocks, severity, area, subjects, object }) =>
      severity === "failing" &&
      // A failed check of one target says nothing about the node's other addresses.
      (kind !== "traffic-fails" || blocks !== undefined) &&
      area === "network" &&
      (subjects.some(({ type, id }) => type === "node" && id === node.id) || subnetContains(object, address)),
  );
}

/** A host without an agent keeps serving, but its policies admit no new clients, and it provides no evidence. */
function findAbsentAgent({ nodes, findings }: TraceContext, address: string): Finding | undefined {
  const node = findNodeByAddress(nodes, address);
  if (node?.host !== "serving") return undefined;
  return findings.find(
    ({ kind, subjects }) =>
      kind === "node-missing" && subjects.some(({ type, id }) => type === "node" && id === node.id),
  );
}

function subnetContains(subnet: string, address: string): boolean {
  const prefix = tryParsePrefix(subnet);
  return prefix !== undefined && contains(prefix, parseIp(address));
}
