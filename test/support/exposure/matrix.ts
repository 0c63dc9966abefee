import { FAMILIES, type Family } from "../../../lib/address.ts";
import { type Addresses, HOST_PORTS, NETWORKS, PORT, type Site } from "./site.ts";

// The sources and targets of the reachability test. One that a site does not have is skipped.

export const PUBLISHED_PORTS = { compose: 8080, cni: 8081, loopback: 5432 } as const;

export interface Source {
  readonly name: string;
  /** The name in `Site.places`. */
  readonly place: string;
  /** `local` and `remote` are containers. */
  readonly kind: "machine" | "local" | "remote";
  readonly network?: string;
}

export const SOURCES: readonly Source[] = [
  { name: "the Internet", place: "internet", kind: "machine" },
  { name: "the LAN", place: "lan", kind: "machine" },
  { name: "the private neighbor", place: "private", kind: "machine" },
  { name: "a container on docker0", place: "docker0", kind: "local", network: "docker0" },
  { name: "a Compose container", place: "compose", kind: "local", network: "project" },
  { name: "a Docker container on an open network", place: "docker-open", kind: "local", network: "open" },
  { name: "a CNI container on an open network", place: "open", kind: "local", network: "open" },
  { name: "a container on a closed network", place: "closed", kind: "local", network: "closed" },
  { name: "a container on an internal network", place: "internal", kind: "local", network: "internal" },
  { name: "a container on an isolated network", place: "isolated", kind: "local", network: "isolated" },
  { name: "a container on another node", place: "remote", kind: "remote", network: "open" },
];

export interface Target {
  readonly name: string;
  readonly kind: "host" | "machine" | "published" | "container" | "gossip" | "dns";
  readonly port: number;
  /** A place that must exist. It also supplies the addresses if the target has none. */
  readonly place?: string;
  readonly addresses?: Addresses;
  readonly network?: string;
}

const { internet, lan } = NETWORKS;

export const TARGETS: readonly Target[] = [
  ...Object.entries(NETWORKS).flatMap(([side, { host: addresses }]): Target[] => [
    { name: `a private host service on the ${side} side`, kind: "host", addresses, port: HOST_PORTS.private },
    { name: `an open host service on the ${side} side`, kind: "host", addresses, port: HOST_PORTS.open },
  ]),
  { name: "a server on the Internet", kind: "machine", place: "internet", port: PORT },
  { name: "a server on the LAN", kind: "machine", place: "lan", port: PORT },
  { name: "the private neighbor", kind: "machine", place: "private", port: PORT },
  {
    name: "a Compose port",
    kind: "published",
    place: "compose",
    addresses: internet.host,
    port: PUBLISHED_PORTS.compose,
  },
  { name: "a CNI port", kind: "published", place: "closed", addresses: internet.host, port: PUBLISHED_PORTS.cni },
  { name: "a port on 127.0.0.1", kind: "host", place: "compose", addresses: lan.host, port: PUBLISHED_PORTS.loopback },
  ...SOURCES.flatMap(({ name, kind, place, network = "" }): Target[] =>
    kind === "machine"
      ? []
      : [{ name: `an unpublished port of ${name}`, kind: "container", place, network, port: PORT }],
  ),
  { name: "the gossip port", kind: "gossip", addresses: { 4: lan.host[4] }, port: 62_501 },
  { name: "the API", kind: "host", addresses: lan.host, port: 62_080 },
  { name: "the DNS server", kind: "dns", addresses: { 4: "198.51.100.1", 6: "fd01:d::c633:6401" }, port: 53 },
];

export interface Flow {
  readonly source: Source;
  readonly target: Target;
  readonly family: Family;
}

export function nameFlow({ source, target, family }: Flow): string {
  return `IPv${family} from ${source.name} to ${target.name}`;
}

/** Tries every source with every target, and returns whether each flow works. */
export async function measure(site: Site): Promise<(Flow & { readonly isOpen: boolean })[]> {
  const { places } = site;
  const attempts = SOURCES.flatMap((source) =>
    TARGETS.flatMap((target) =>
      FAMILIES.flatMap((family) => {
        const { place = "host", kind, port } = target;
        const address = places.has(place) ? (target.addresses ?? places.get(place)?.addresses)?.[family] : undefined;
        const isItself = source.place === place && kind !== "published";
        if (address === undefined || isItself || places.get(source.place)?.addresses[family] === undefined) return [];
        return site.connects(source.place, address, port).then((isOpen) => ({ source, target, family, isOpen }));
      }),
    ),
  );
  return Promise.all(attempts);
}
