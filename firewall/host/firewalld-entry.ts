import type { HostService, Port } from "./opening.ts";

/** An entry that dcos-net adds to a firewalld zone. `kind` and `values` are as in firewalld's method calls. */
export type Entry = {
  readonly zone: string;
  /** The name of the file that records the entry. Zone and interface names cannot contain colons. */
  readonly marker: string;
  readonly description: string;
} & (
  | { readonly kind: "Interface" | "RichRule"; readonly values: readonly [string] }
  | { readonly kind: "Port"; readonly values: readonly [port: string, protocol: string] }
);

export function buildLinkEntry(zone: string, link: string): Entry {
  const name = link.replace(/\*$/, "+");
  return {
    zone,
    kind: "Interface",
    values: [name],
    marker: `link:${zone}:${name}`,
    description: `${name} in zone ${zone}`,
  };
}

export function buildServiceEntry(zone: string, service: HostService): Entry {
  const { address } = service;
  const port = service.port === undefined ? undefined : service;
  const portText = port && `${port.port}/${port.protocol}`;
  const description = `${[address, portText].filter(Boolean).join(" ")} in zone ${zone}`;
  const marker = `${zone}:${port?.port ?? ""}:${port?.protocol ?? ""}`;
  if (address === undefined)
    return {
      zone,
      kind: "Port",
      values: [`${port?.port}`, `${port?.protocol}`],
      marker: `port:${marker}`,
      description,
    };
  const rule = [
    `rule family="ipv${address.includes(":") ? 6 : 4}" destination address="${address}"`,
    ...(port === undefined ? [] : [`port port="${port.port}" protocol="${port.protocol}"`]),
    "accept",
  ].join(" ");
  return { zone, kind: "RichRule", values: [rule], marker: `rule:${marker}:${address.replace("/", "_")}`, description };
}

export function parseMarker(marker: string): Entry | undefined {
  const [kind, zone, what, protocol, ...rest] = marker.split(":");
  if (zone === undefined || what === undefined) return undefined;
  if (kind === "link") return buildLinkEntry(zone, what);
  const port: Port | undefined =
    protocol === "tcp" || protocol === "udp" ? { port: Number(what), protocol } : undefined;
  if (kind === "rule")
    return buildServiceEntry(zone, { ...port, address: rest.join(":").replace("_", "/") } as HostService);
  return port && buildServiceEntry(zone, port);
}

/** Removes an interface or port from a zone file. firewalld writes one element per line (firewalld.zone(5)). */
export function withoutEntry(xml: string, { kind, values: [name, protocol] }: Entry): string {
  const element = kind === "Port" ? `<port port="${name}" protocol="${protocol}"/>` : `<interface name="${name}"/>`;
  return xml
    .split("\n")
    .filter((line) => line.trim() !== element)
    .join("\n");
}
