import type { OverlayWish } from "../facts/fact.ts";
import { formatEndpoint, parseEndpoint } from "../gossip/endpoint.ts";
import type { KeyRing } from "../gossip/key.ts";
import type { NodeState } from "../gossip/state.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { formatIp, tryParseIp } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { repeatedKeys } from "../lib/document.ts";
import { NetError } from "../lib/error.ts";
import type { FileLock, Files } from "../lib/files.ts";
import type { Log } from "../lib/log.ts";
import { readTextFile } from "../lib/text-file.ts";
import {
  DEFAULT_NETWORK,
  type OverlayNetwork,
  parseOverlayNetwork,
  parseOverlayNetworkText,
} from "../overlay/leader/network.ts";
import { defaultWish } from "../overlay/leader/types.ts";
import { ownId } from "./identity.ts";
import { type AddressWish, type OwnAddresses, ownAddresses } from "./own-address.ts";
import { readKeys } from "./secret.ts";
import { parseSeeds } from "./seeds.ts";
import type { MemberSettings } from "./settings.ts";

/** Members of before of whom one is surely still on this node's network. */
const ASKED_MEMBERS = 8;

/** What a member of a cluster needs to start, read and checked. */
export interface Prepared {
  readonly id: string;
  /** Human-readable. */
  readonly name: string;
  readonly addresses: OwnAddresses;
  /** `address:port` at which the others reach it. */
  readonly endpoint: string;
  readonly listen: string;
  readonly seeds: readonly string[];
  readonly keys: KeyRing;
  readonly wish: OverlayWish;
  /** On masters. */
  readonly network: OverlayNetwork | undefined;
}

export interface PrepareOptions {
  readonly name: string;
  readonly config: MemberSettings;
  readonly kernel: Kernel;
  readonly files: Files;
  /** What the node's former self knew. */
  readonly state: NodeState | undefined;
  readonly clock: Clock;
  readonly log: Log;
}

/** Reads everything that the cluster mode's settings name. Throws a NetError at the first that can't be used; nothing
 *  runs then. */
export async function prepare({ name, config, kernel, files, state, clock, log }: PrepareOptions): Promise<Prepared> {
  const keys = clusterKeys(config, files);
  const seeds = parseSeeds(config.join, config.gossip_port);
  const network = config.role === "master" ? overlayNetwork(config, log) : undefined;
  if (tryParseIp(config.gossip_address) === undefined) throw notAnAddress(config.gossip_address);
  const others = [...seeds, ...(state?.members ?? []).slice(0, ASKED_MEMBERS).map(({ address }) => address)];
  const { advertise, toward } = addressWish(config, others);
  const addresses = await ownAddresses(kernel, { advertise, toward });
  const endpoint = endpointOf(config, addresses);
  // Of all addresses, a host without IPv4 has those of IPv6.
  const isIpv6 = isForAll(config.gossip_address) && addresses.address.family === 6;
  const listen = formatEndpoint(isIpv6 ? "::" : config.gossip_address, config.gossip_port);
  const randomBytes = (count: number) => crypto.getRandomValues(new Uint8Array(count));
  const id = await ownId({
    files,
    stateDir: config.state_dir,
    name,
    endpoint,
    listen,
    seeds,
    state,
    keys,
    clock,
    log,
    randomBytes,
  });
  return { id, name, addresses, endpoint, listen, seeds, keys, wish: wishOf(config), network };
}

/** How this node's address is chosen; `others` are endpoints of other members, best first. */
export function addressWish(config: MemberSettings, others: readonly string[]): AddressWish {
  const { advertise_address: advertise, gossip_address: listen } = config;
  const isSet = advertise !== "" || isForAll(listen) || tryParseIp(listen)?.family !== 4;
  return { advertise: isSet ? advertise : listen, toward: others.map((other) => parseEndpoint(other).host) };
}

/** Where gossip reaches this node: where it listens, if that is one address; its tunnel may have another. */
export function endpointOf({ gossip_address, gossip_port }: MemberSettings, { address }: OwnAddresses): string {
  return formatEndpoint(isForAll(gossip_address) ? formatIp(address) : gossip_address, gossip_port);
}

function isForAll(address: string): boolean {
  return tryParseIp(address)?.value === 0n;
}

export function clusterKeys(config: MemberSettings, files: Files): KeyRing {
  const { cluster_secret_file: secret, old_cluster_secret_file: former, cluster_identity: identity } = config;
  return readKeys(files, { secret, former, identity });
}

/** The overlays that this master is to hand out. Throws a NetError with every problem of the file. */
export function overlayNetwork({ overlay_network_file: path }: MemberSettings, log: Log): OverlayNetwork {
  if (path === "") return parseOverlayNetwork(DEFAULT_NETWORK);
  const content = readTextFile(path);
  if (content !== undefined) {
    const network = parseOverlayNetworkText(content, path);
    for (const problem of repeatedKeys(content, path)) log.warn("odd overlay configuration", { problem });
    return network;
  }
  const remedy = "write it, or leave overlay_network_file empty for the overlays that DC/OS has by default";
  throw new NetError("not-found", {
    tried: `read overlay configuration ${path}`,
    said: "there is no such file",
    remedy,
  });
}

/** Takes the state directory for this process, making it first. Throws a NetError `conflict` when another has it. */
export function holdStateDir({ state_dir: dir }: MemberSettings, files: Files): FileLock {
  files.makeDirectory(dir, 0o700);
  try {
    return files.lock(`${dir}/lock`, 0);
  } catch (error) {
    if (!(error instanceof NetError) || error.code !== "busy") throw error;
    const remedy = "stop that one first, or give this one a state_dir of its own";
    throw new NetError("conflict", { tried: `use ${dir}`, said: "another agent uses it", remedy, cause: error });
  }
}

/** What this node wants of the overlays, by its role unless the setting overlay_subnets says otherwise. */
export function wishOf({
  role,
  overlay_subnets: subnets,
}: Pick<MemberSettings, "role" | "overlay_subnets">): OverlayWish {
  return defaultWish(subnets === "by-role" ? role : subnets === "yes" ? "agent" : "master");
}

function notAnAddress(text: string): NetError {
  const remedy = "set gossip_address to an address of this host, or to 0.0.0.0 for all";
  return new NetError("invalid", { tried: `listen on ${text.slice(0, 60)}`, said: "it isn't an IP address", remedy });
}
