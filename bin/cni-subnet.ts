import type { Kernel } from "../kernel/kernel.ts";
import { formatPrefix, offsetIp, overlaps, type Prefix, parsePrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { bridgeName } from "../overlay/subnet.ts";
import { configuredNetworks } from "./cni-networks.ts";

/** The first of the networks that samples get: outside those that podman, Docker and Kubernetes take by default. */
const FIRST = parsePrefix("10.91.0.0/24");
const LIMIT = 256;
/** Wider routes lead to a site or to everywhere; they say little about single addresses in them. */
const WIDEST_ROUTE = 13;

export interface Place {
  readonly files: Files;
  readonly kernel: Pick<Kernel, "routes">;
  /** Directory with the CNI configurations of this host. */
  readonly cniDir: string;
  /** What else is in use, though no route leads there. */
  readonly others?: readonly Prefix[];
}

/** Addresses in use on this host, with who has them; those of the network called `name` aside, which may be made anew. */
function takenBeside(
  name: string,
  { files, kernel, cniDir, others = [] }: Place,
): readonly (readonly [Prefix, string])[] {
  const { networks } = configuredNetworks(files, cniDir);
  const configured = [...networks.values()].flatMap((network) =>
    network.name === name ? [] : network.sets.flat().map(({ subnet }) => [subnet, `network ${network.name}`] as const),
  );
  const routed = kernel
    .routes()
    .filter(({ dst, dev }) => dst.length >= WIDEST_ROUTE && dev !== bridgeOf(name) && dev !== bridgeName("p", name))
    .map(({ dst, dev }) => [dst, `a route${dev === undefined ? "" : ` by ${dev}`}`] as const);
  return [...configured, ...routed, ...others.map((subnet) => [subnet, "another network of podman"] as const)];
}

/** The bridge of a sample network. */
export function bridgeOf(name: string): string {
  return `cni-${name}`.slice(0, 15);
}

/** Addresses for a new network that nothing on this host uses. A network that is configured already keeps its own.
 *  Throws a NetError `exhausted`. */
export function freeSubnet(name: string, place: Place): Prefix {
  const before = configuredNetworks(place.files, place.cniDir).networks.get(name)?.sets[0]?.[0].subnet;
  if (before?.ip.family === 4) return before;
  const taken = takenBeside(name, place);
  for (let number = 0; number < LIMIT; number++) {
    const ip = offsetIp(FIRST.ip, number * 256) ?? FIRST.ip;
    const subnet = { ip, length: FIRST.length };
    if (!taken.some(([other]) => overlaps(other, subnet))) return subnet;
  }
  throw new NetError("exhausted", {
    tried: `find addresses for network ${name}`,
    said: `all of ${formatPrefix(FIRST)} and the ${LIMIT - 1} after it are in use`,
    remedy: "name some with --subnet",
  });
}

/** Who else uses some of these addresses, in sentences. */
export function sharedSubnets(name: string, subnets: readonly Prefix[], place: Place): string[] {
  const taken = takenBeside(name, place);
  return subnets.flatMap((subnet) => {
    const other = taken.find(([prefix]) => overlaps(prefix, subnet));
    return other === undefined
      ? []
      : [`${formatPrefix(subnet)} is also used by ${other[1]} (${formatPrefix(other[0])})`];
  });
}
