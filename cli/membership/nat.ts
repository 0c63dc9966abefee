import type { App } from "../../agent/feature.ts";
import { lookUpHost } from "../../agent/host/host-lookup.ts";
import { checkUdpConnectivity } from "../../cluster/join/echo.ts";
import type { NatObstacle } from "../../cluster/join/protocol.ts";
import { type ReturnPath, testReturnPath } from "../../cluster/join/return-path.ts";
import { lookUpSourceAddress } from "../../cluster/membership/own-address.ts";
import { isNamedSeed } from "../../cluster/membership/seeds.ts";
import { formatEndpoint, parseEndpoint } from "../../gossip/endpoint.ts";
import { formatIp } from "../../lib/address.ts";
import { type ErrorCode, NetError } from "../../lib/error.ts";
import { FEATURES } from "../features.ts";
import { type Contact, requestCallback } from "./contact.ts";
import type { Settings } from "./settings-file.ts";
import { parseSharedSettings } from "./shared-settings.ts";

/**
 * Tests the path from the member back to this host, and returns the settings that the host needs if it is behind NAT.
 * Throws a NetError if the cluster cannot work with this host. `publicAddress` is empty unless the user has named one.
 */
export async function planNat(app: App, contact: Contact, publicAddress: string): Promise<Settings> {
  const { offer, address } = contact;
  const member = parseEndpoint(contact.endpoint).host;
  await checkMemberAddress(contact);
  const { nat } = offer;
  const rejectIfBlocked = (situation: string, code: ErrorCode = "unsupported"): void => {
    if (nat.obstacle !== undefined) throw natError(code, situation, nat.obstacle);
  };
  const isTranslated = !app.kernel.addresses().some((own) => formatIp(own.address.ip) === nat.source);
  if (publicAddress !== "") {
    rejectIfBlocked(
      `${publicAddress} is not a local address, so this host (${address}) would be behind NAT`,
      "invalid",
    );
    if (isTranslated) await checkPublicAddress(contact, publicAddress, nat.source);
    return { public_address: publicAddress };
  }
  if (isTranslated && !(await testReturnPath(pathOf(contact), (nonce) => requestCallback(app, contact, nonce)))) {
    rejectIfBlocked(`this host is behind NAT: ${member} sees it as ${nat.source}, and cannot reach it at ${address}`);
    app.out.note(`this host is behind NAT: ${member} sees ${address} as ${nat.source}`);
    return { behind_nat: "yes" };
  }
  // The member's NAT also hides its neighbors from the other nodes.
  if (!nat.isMemberBehindNat || member !== nat.memberAddress) return {};
  rejectIfBlocked(`this host (${address}) is behind the same NAT as ${member}`);
  app.out.note(`this host is behind the same NAT as ${member}`);
  return { behind_nat: "yes" };
}

/** Rejects a member that is itself behind NAT without knowing it. Its peers would use its private address. */
async function checkMemberAddress({ endpoint, offer }: Contact): Promise<void> {
  const [advertised = endpoint] = offer.seeds;
  if (offer.nat.isMemberBehindNat || advertised === endpoint) return;
  const [own, contacted] = [parseEndpoint(advertised).host, parseEndpoint(endpoint).host];
  const port = parseSharedSettings(offer).gossip_port;
  // The tunnel of a dual-stack host can use the other family.
  if (own.includes(":") !== contacted.includes(":") || (await checkUdpConnectivity(advertised, port))) return;
  throw new NetError("unavailable", {
    tried: "join",
    reason: `the node at ${contacted} advertises ${own}, which this host cannot reach; the node is probably behind NAT`,
    remedy: `on that node, run \`dcos-net encryption set required\` and \`dcos-net config set public_address ${contacted}\``,
  });
}

async function checkPublicAddress({ config }: Contact, publicAddress: string, source: string): Promise<void> {
  const isNamed = isNamedSeed(formatEndpoint(publicAddress, config.gossip_port));
  const addresses = isNamed ? await lookUpHost({ config, features: FEATURES }, publicAddress) : [publicAddress];
  // Inside a cloud network, a host's public name can resolve to its private address.
  const isLocal = await Promise.all(addresses.map(async (each) => (await lookUpSourceAddress(each)) === each));
  if (addresses.length === 0 || addresses.includes(source) || isLocal.includes(true)) return;
  throw new NetError("invalid", {
    tried: "join",
    reason: `${publicAddress} is not a local address, and the cluster sees this host as ${source}`,
    remedy: `if ${source} forwards the cluster's ports to this host, pass that address to --advertise-addr; otherwise omit the option`,
  });
}

function pathOf({ endpoint, address, offer }: Contact): ReturnPath {
  return { endpoint, address, port: parseSharedSettings(offer).gossip_port };
}

function natError(code: ErrorCode, situation: string, { cause, remedy }: NatObstacle): NetError {
  return new NetError(code, { tried: "join", reason: `${situation}; ${cause}`, remedy });
}
