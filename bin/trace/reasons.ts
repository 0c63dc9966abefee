import { toListenerObservations } from "../../agent/diagnosis/container-problems.ts";
import { type ContainerInspection, inspectContainers } from "../../agent/diagnosis/containers.ts";
import type { NetworkSpec } from "../../api/networks.ts";
import type { NodeEntry } from "../../api/nodes.ts";
import type { Finding } from "../../diagnosis/finding.ts";
import { diagnoseListener } from "../../diagnosis/listening.ts";
import type { Config } from "../../host/config.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { contains, parseIp, tryParsePrefix } from "../../lib/address.ts";
import type { PolicyLookup } from "./policy.ts";

/** The cluster state available to a trace. */
export interface TraceContext {
  readonly kernel: Kernel;
  readonly config: Config;
  readonly nodes: readonly NodeEntry[];
  readonly networks: readonly NetworkSpec[];
  /** The agent's findings, including reports from other nodes. */
  readonly findings: readonly Finding[];
  readonly findPolicyRefusal: PolicyLookup;
}

export interface Reason {
  readonly cause: string;
  readonly remedy: string;
}

/** Finds the node that has this address, either as a host address or within one of its overlay subnets. */
export function findNodeByAddress(nodes: readonly NodeEntry[], address: string): NodeEntry | undefined {
  return nodes.find(
    ({ addresses, subnets = {} }) =>
      addresses.includes(address) ||
      Object.values(subnets)
        .flat()
        .some((subnet) => subnetContains(subnet, address)),
  );
}

/** Explains why an address or TCP port does not respond. Returns undefined if the cause is unknown. */
export function explainFailure(context: TraceContext, address: string, port: number | undefined): Reason | undefined {
  return diagnoseContainer(context.kernel, address, port) ?? findRelatedFinding(context, address);
}

function diagnoseContainer(kernel: Kernel, address: string, port: number | undefined): Reason | undefined {
  const bridges = kernel.links().flatMap(({ kind, name }) => (kind === "bridge" ? name : []));
  const matches = [...inspectContainers(kernel, bridges)]
    .flat()
    .filter(({ addresses }) => addresses.some(({ ip }) => ip === address));
  const [container, other] = matches;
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

/** Returns the most severe finding about the address or its node. */
function findRelatedFinding({ nodes, findings }: TraceContext, address: string): Reason | undefined {
  const node = findNodeByAddress(nodes, address);
  const found = findings.find(({ object, owner, impact = "" }) => {
    const named = extractAddresses(object);
    if (named.includes(address)) return true;
    if (node === undefined || node.self === true || named.length > 0) return false;
    return owner === node.id || subnetContains(object, address) || mentions(`${object} ${impact}`, node.hostname);
  });
  return found && { cause: `${found.object}: ${found.cause}`, remedy: found.remedy };
}

/**
 * Extracts IPv4 addresses from a finding's object. A finding about a single container includes that container's
 * address.
 */
function extractAddresses(text: string): string[] {
  return text.match(/(?<![\w.:])(?:\d+\.){3}\d+(?![\w./])/g) ?? [];
}

function subnetContains(subnet: string, address: string): boolean {
  const prefix = tryParsePrefix(subnet);
  return prefix !== undefined && contains(prefix, parseIp(address));
}

function mentions(text: string, name: string): boolean {
  return name !== "" && text.split(/[^\w.-]+/).includes(name);
}
