import { ShapeError } from "../lib/formats/shape.ts";
import { type Protocol, readBalanceLabels, type TaskPort } from "./task.ts";

// The labels that configure ports, on a Docker container or on a Mesos task as a whole.

/** A container port before labels are applied. */
export interface ContainerPort {
  readonly protocol: Protocol;
  readonly container: number;
  /** The mapped host port, if other nodes can reach it. */
  readonly host?: number;
}

/**
 * Applies container labels to ports. A labeled port need not be exposed. Throws a ShapeError for an invalid label.
 * - `VIP_<x>=<name or address>:<port>` declares a virtual IP.
 * - `VIP_<x>.port=8080/tcp` selects the container port for that virtual IP. The default is the container's only port.
 *   If the container has no port or several ports, the default is the virtual IP's port number.
 * - `L4LB_SCHEDULER`, `L4LB_AFFINITY`, `L4LB_WEIGHT` and `L4LB_SHARED` configure load balancing for all ports.
 * - `dcos.port.8080/tcp=<name>` names a port. `/tcp` is optional.
 */
export function applyPortLabels(ports: readonly ContainerPort[], labels: Readonly<Record<string, string>>): TaskPort[] {
  const drafts = ports.map((port) => ({ ...port, vips: new Set<string>(), name: undefined as string | undefined }));
  const findOrAddPorts = (wanted: ContainerPort) => {
    const found = drafts.filter((port) => samePort(port, wanted));
    if (found.length > 0) return found;
    const added = { ...wanted, vips: new Set<string>(), name: undefined as string | undefined };
    drafts.push(added);
    return [added];
  };
  for (const [label, value] of sortLabels(labels)) {
    if (isVipLabel(label)) {
      const vipPort = parseVipPort(label, value);
      for (const wanted of vipTargets(label, vipPort, drafts, labels))
        for (const port of findOrAddPorts(wanted)) port.vips.add(value);
    } else if (label.startsWith(PORT_NAME)) {
      for (const port of findOrAddPorts(parsePortName(label, label.slice(PORT_NAME.length)))) port.name = value;
    }
  }
  const balance = readBalanceLabels((name) => labels[name]);
  return drafts.sort(comparePorts).map(({ protocol, container, host, name, vips }) => ({
    protocol,
    ...(host !== undefined && { host }),
    container,
    ...(name !== undefined && { name }),
    vips: [...vips].sort(),
    ...(balance !== undefined && vips.size > 0 && { balance }),
  }));
}

/** True for the labels that declare a virtual IP, as on Mesos: they start with `VIP` or `vip`. */
export function isVipLabel(label: string): boolean {
  return /^(?:VIP|vip)[^.]*$/.test(label);
}

const PORT_NAME = "dcos.port.";

function vipTargets(
  label: string,
  vipPort: number,
  ports: readonly ContainerPort[],
  labels: Readonly<Record<string, string>>,
): readonly ContainerPort[] {
  const named = labels[`${label}.port`];
  if (named !== undefined) return [parsePortName(`${label}.port`, named)];
  if (ports.length === 0) return [{ protocol: "tcp", container: vipPort }];
  if (new Set(ports.map(({ container }) => container)).size === 1) return ports;
  const equal = ports.filter(({ container }) => container === vipPort);
  if (equal.length > 0) return equal;
  const distinct = new Set(ports.map(({ protocol, container }) => `${container}/${protocol}`));
  throw new ShapeError(
    label,
    `the container has the ports ${[...distinct].join(", ")}: select one with '${label}.port'`,
  );
}

/** Parses the port number after the last colon of a VIP label's value. */
function parseVipPort(label: string, value: string): number {
  const colon = value.lastIndexOf(":");
  const digits = value.slice(colon + 1);
  const port = /^[1-9]\d{0,4}$/.test(digits) ? Number(digits) : 0;
  if (colon < 1 || port < 1 || port > 65_535)
    throw new ShapeError(
      label,
      `${JSON.stringify(value.slice(0, 100))} is not <name or address>:<port>, such as /shop:80`,
    );
  return port;
}

function parsePortName(label: string, text: string): ContainerPort {
  const port = tryParsePortName(text);
  if (port === undefined)
    throw new ShapeError(label, `${JSON.stringify(text.slice(0, 100))} is not a port such as 8080 or 53/udp`);
  return port;
}

/** Parses a port such as `8080` or `53/udp`. */
export function tryParsePortName(text: string): ContainerPort | undefined {
  const [, digits, protocol = "tcp"] = /^([1-9]\d{0,4})(?:\/(tcp|udp|sctp))?$/.exec(text) ?? [];
  const container = Number(digits ?? 0);
  if (container < 1 || container > 65_535) return undefined;
  return { protocol: protocol as Protocol, container };
}

function samePort(a: ContainerPort, b: ContainerPort): boolean {
  return a.protocol === b.protocol && a.container === b.container;
}

export function comparePorts(a: ContainerPort, b: ContainerPort): number {
  if (a.container !== b.container) return a.container - b.container;
  if (a.protocol !== b.protocol) return a.protocol < b.protocol ? -1 : 1;
  return (a.host ?? 0) - (b.host ?? 0);
}

function sortLabels(labels: Readonly<Record<string, string>>): [string, string][] {
  return Object.entries(labels).sort(([a], [b]) => (a < b ? -1 : 1));
}
