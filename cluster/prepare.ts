import type { OverlayRequest } from "../facts/fact.ts";
import { formatEndpoint, parseEndpoint } from "../gossip/endpoint.ts";
import type { NodeState } from "../gossip/state.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { formatIp, type Ip, tryParseIp } from "../lib/address.ts";
import { profileOf } from "../lib/dcos/profile.ts";
import { NetError } from "../lib/error.ts";
import { findDuplicateKeys } from "../lib/formats/document.ts";
import type { Log } from "../lib/log.ts";
import type { Services } from "../lib/services.ts";
import type { FileLock, Files } from "../lib/storage/files.ts";
import { readTextFile } from "../lib/storage/text-file.ts";
import {
  DCOS_NETWORK,
  DEFAULT_NETWORK,
  type OverlayNetwork,
  parseOverlayNetwork,
  parseOverlayNetworkText,
} from "./allocation/network.ts";
import { defaultAllocationRequest } from "./allocation/types.ts";
import { readSavedId, resolveNodeId } from "./membership/identity.ts";
import { type AddressCriteria, type OwnAddresses, selectStartupAddresses } from "./membership/own-address.ts";
import type { MemberSettings } from "./settings.ts";
import { type IdentityKey, loadIdentityKey } from "./trust/identity-key.ts";
import type { Keyring } from "./trust/keyring.ts";
import { openKeyring } from "./trust/secret.ts";

/**
 * Number of saved members used for address detection. At least one of these members is likely to be on this node's
 * network still.
 */
const MAX_SAVED_PEERS = 8;

/**
 * The configuration of a DC/OS cluster without an overlay. Its addresses are never used, but they must not contain a
 * host's address, so they come from the benchmarking range (RFC 2544).
 */
const DISABLED_NETWORK = {
  vtep_subnet: "198.19.0.0/16",
  vtep_mac_oui: DEFAULT_NETWORK.vtep_mac_oui,
  overlays: [{ name: "dcos", subnet: "198.18.0.0/16", prefix: 24, enabled: false }],
};

/** Validated startup parameters for a cluster member. */
export interface StartupParameters {
  readonly id: string;
  /** Display name. */
  readonly name: string;
  readonly addresses: OwnAddresses;
  /** The address that the previous run advertised. */
  readonly previousAddress: Ip | undefined;
  /** Advertised `address:port`. */
  readonly endpoint: string;
  readonly listen: string;
  readonly seeds: readonly string[];
  readonly keyring: Keyring;
  readonly identityKey: IdentityKey;
  readonly allocationRequest: OverlayRequest;
  /** Set on masters only. */
  readonly network: OverlayNetwork | undefined;
}

export interface PrepareOptions extends Pick<Services, "files" | "log" | "clock" | "retries"> {
  readonly name: string;
  readonly config: MemberSettings;
  readonly kernel: Kernel;
  /** The resolved `join` setting, as `address:port`. */
  readonly seeds: readonly string[];
  /** State saved by the previous run. */
  readonly state: NodeState | undefined;
}

/**
 * Loads and validates the cluster settings and the files they refer to. Throws a NetError at the first error and leaves
 * nothing running.
 */
export async function prepare({
  name,
  config,
  kernel,
  files,
  seeds,
  state,
  clock,
  log,
  retries,
}: PrepareOptions): Promise<StartupParameters> {
  const keyring = openKeyring(config, files, log);
  const network = config.role === "master" ? loadOverlayNetwork(config, log) : undefined;
  if (tryParseIp(config.gossip_address) === undefined) throw notAnAddress(config.gossip_address);
  const savedId = readSavedId(files, config.state_dir);
  const savedSelf = state?.members.find((member) => member.name === savedId);
  const savedPeers = (state?.members ?? []).filter((member) => member !== savedSelf).slice(0, MAX_SAVED_PEERS);
  // With a specific listen address, the saved gossip address may differ from the node's address.
  const previousAddress =
    savedSelf && isWildcard(config.gossip_address) ? tryParseIp(parseEndpoint(savedSelf.address).host) : undefined;
  const criteria = addressCriteria(config, [...seeds, ...savedPeers.map(({ address }) => address)]);
  const addresses = await selectStartupAddresses(kernel, criteria, previousAddress);
  const endpoint = advertisedEndpoint(config, addresses);
  // On an IPv6-only host, the wildcard address means all IPv6 addresses.
  const isIpv6 = isWildcard(config.gossip_address) && addresses.address.family === 6;
  const listen = formatEndpoint(isIpv6 ? "::" : config.gossip_address, config.gossip_port);
  const randomBytes = (count: number) => crypto.getRandomValues(new Uint8Array(count));
  const id = await resolveNodeId({
    files,
    stateDir: config.state_dir,
    name,
    endpoint,
    listen,
    seeds,
    state,
    keyring,
    mayBeMoved: config.role === "master" && config.advertise_address !== "",
    isLocalAddress: (text) => kernel.addresses().some(({ address }) => formatIp(address.ip) === text),
    clock,
    log,
    randomBytes,
  });
  const identityKey = await loadIdentityKey(files, config.state_dir, id, log, retries);
  return {
    id,
    name,
    addresses,
    previousAddress,
    endpoint,
    listen,
    seeds,
    keyring,
    identityKey,
    allocationRequest: allocationRequestFor(config),
    network,
  };
}

/** Returns the address selection criteria. `others` lists peer endpoints in order of preference. */
export function addressCriteria(config: MemberSettings, others: readonly string[]): AddressCriteria {
  const { advertise_address: advertise, gossip_address: listen } = config;
  const isSet = advertise !== "" || isWildcard(listen) || tryParseIp(listen)?.family !== 4;
  return { advertise: isSet ? advertise : listen, peerAddresses: others.map((other) => parseEndpoint(other).host) };
}

/** Returns the advertised gossip endpoint. A specific listen address takes precedence over the tunnel's address. */
export function advertisedEndpoint({ gossip_address, gossip_port }: MemberSettings, { address }: OwnAddresses): string {
  return formatEndpoint(isWildcard(gossip_address) ? formatIp(address) : gossip_address, gossip_port);
}

function isWildcard(address: string): boolean {
  return tryParseIp(address)?.value === 0n;
}

/** Loads a master's overlay configuration. Throws a NetError that lists every problem in the file. */
export function loadOverlayNetwork(config: MemberSettings, log: Log): OverlayNetwork {
  const { overlay_network_file: path } = config;
  if (config.dcos_overlay === "off") return parseOverlayNetwork(DISABLED_NETWORK);
  if (path === "") return parseOverlayNetwork(profileOf(config).hasDcosCluster ? DCOS_NETWORK : DEFAULT_NETWORK);
  const content = readTextFile(path);
  if (content !== undefined) {
    const warn = (problem: string): void => log.warn("odd overlay configuration", { problem });
    const network = parseOverlayNetworkText(content, path, warn);
    for (const problem of findDuplicateKeys(content, path)) warn(problem);
    return network;
  }
  const remedy = "create the file, or leave overlay_network_file empty to use the default overlays";
  throw new NetError("not-found", {
    tried: `read overlay configuration ${path}`,
    reason: "the file does not exist",
    remedy,
  });
}

/** Creates and locks the state directory. Throws a NetError `conflict` if another process holds the lock. */
export function lockStateDir({ state_dir: dir }: MemberSettings, files: Files): FileLock {
  files.makeDirectory(dir, 0o700);
  try {
    return files.lock(`${dir}/lock`, 0);
  } catch (error) {
    if (!(error instanceof NetError) || error.code !== "busy") throw error;
    const remedy = "stop the other agent, or set a different state_dir";
    throw new NetError("conflict", {
      tried: `use ${dir}`,
      reason: "another agent is using the directory",
      remedy,
      cause: error,
    });
  }
}

/** Returns this node's allocation request, which depends on its role unless `overlay_subnets` overrides it. */
export function allocationRequestFor({
  role,
  overlay_subnets: subnets,
}: Pick<MemberSettings, "role" | "overlay_subnets">): OverlayRequest {
  return defaultAllocationRequest(subnets === "by-role" ? role : subnets === "yes" ? "agent" : "master");
}

function notAnAddress(text: string): NetError {
  const remedy = "set gossip_address to an address of this host, or to 0.0.0.0 for all addresses";
  return new NetError("invalid", { tried: `listen on ${text.slice(0, 60)}`, reason: "not an IP address", remedy });
}
