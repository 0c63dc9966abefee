import { listeningIn } from "../../agent/diagnosis/container-troubles.ts";
import { type ContainerLook, containersOn } from "../../agent/diagnosis/containers.ts";
import type { NodeEntry } from "../../api/nodes.ts";
import type { Finding } from "../../diagnosis/finding.ts";
import { whyDeaf } from "../../diagnosis/listening.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { contains, parseIp, tryParsePrefix } from "../../lib/address.ts";

/** What a walk knows of the cluster. */
export interface Known {
  readonly kernel: Kernel;
  readonly nodes: readonly NodeEntry[];
  /** What this node's agent has found, others' word included. */
  readonly findings: readonly Finding[];
}

export interface Reason {
  readonly cause: string;
  readonly remedy: string;
}

/** The node whose part of an overlay has this address, or whose own address it is. */
export function nodeWith(nodes: readonly NodeEntry[], address: string): NodeEntry | undefined {
  return nodes.find(
    ({ addresses, subnets = {} }) =>
      addresses.includes(address) ||
      Object.values(subnets)
        .flat()
        .some((subnet) => holds(subnet, address)),
  );
}

/** Why nothing answers at an address; undefined when nothing is known that explains it. `port`: of TCP. */
export function reasonFor(known: Known, address: string, port: number | undefined): Reason | undefined {
  return reasonInContainer(known.kernel, address, port) ?? reasonFound(known, address);
}

function reasonInContainer(kernel: Kernel, address: string, port: number | undefined): Reason | undefined {
  const bridges = kernel.links().flatMap(({ kind, name }) => (kind === "bridge" ? name : []));
  const looks = [...containersOn(kernel, bridges)]
    .flat()
    .filter(({ addresses }) => addresses.some(({ ip }) => ip === address));
  const [look, other] = looks;
  if (look === undefined) return undefined;
  if (other !== undefined) return twice(address, other, look);
  return port === undefined ? undefined : whyDeaf({ address, port, protocol: "tcp" }, listeningIn(look));
}

function twice(address: string, one: ContainerLook, other: ContainerLook): Reason {
  const { id, pid, link, addresses } = one;
  const prefix = addresses.find(({ ip }) => ip === address)?.prefix ?? address;
  return {
    cause: `containers ${other.id} and ${id} both have this address`,
    remedy: `take it from one of them: \`nsenter --net=/proc/${pid}/ns/net ip address del ${prefix} dev ${link}\``,
  };
}

/** The worst finding that has to do with the address, or with the node that it is on. */
function reasonFound({ nodes, findings }: Known, address: string): Reason | undefined {
  const node = nodeWith(nodes, address);
  const found = findings.find(({ object, owner, impact = "" }) => {
    const named = addressesIn(object);
    if (named.includes(address)) return true;
    if (node === undefined || node.self === true || named.length > 0) return false;
    return owner === node.id || holds(object, address) || mentions(`${object} ${impact}`, node.hostname);
  });
  return found && { cause: `${found.object}: ${found.cause}`, remedy: found.remedy };
}

/** Findings about one container name its address. */
function addressesIn(text: string): string[] {
  return text.match(/(?<![\w.:])(?:\d+\.){3}\d+(?![\w./])/g) ?? [];
}

function holds(subnet: string, address: string): boolean {
  const prefix = tryParsePrefix(subnet);
  return prefix !== undefined && contains(prefix, parseIp(address));
}

function mentions(text: string, name: string): boolean {
  return name !== "" && text.split(/[^\w.-]+/).includes(name);
}
