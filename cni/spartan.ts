import { completeRangeSets } from "../ipam/range.ts";
import type { Kernel, Operation } from "../kernel/kernel.ts";
import { hostPrefix, parseIp, parsePrefix } from "../lib/address.ts";
import { asFlag, asObject, type ConfigObject, field, optional } from "../lib/formats/go-json.ts";
import { prepareGatewayLink } from "./bridge-device.ts";
import { attachmentAlias, createVethPair, deleteVethPair, type NetworkAttachment } from "./container-link.ts";
import { CniError, OWN_ERROR } from "./error.ts";
import { leaseAddresses, releaseAddresses } from "./host-local.ts";
import { readDataDir } from "./host-local-config.ts";
import type { Call, Host } from "./protocol.ts";
import { inSandbox, requireNetns } from "./sandbox.ts";

// The DNS link: a veth pair that connects a container to the node's DNS server. The names, addresses and leases are
// those of the DC/OS plugin, so that each plugin can disconnect the containers of the other.

const DEVICE = "spartan";
const NETWORK = "spartan-network";
const MTU = 1500;
/** The fourth address belongs to the DNS proxy of Kubernetes on DC/OS. */
const SERVERS = [1, 2, 3, 4].map((last) => hostPrefix(parseIp(`198.51.100.${last}`)));
const RANGE = {
  subnet: parsePrefix("198.51.100.0/24"),
  rangeStart: parseIp("198.51.100.10"),
  rangeEnd: parseIp("198.51.100.253"),
};

export interface DnsLinkSettings {
  readonly dataDir: string;
}

/**
 * Parses `spartan`, which is a flag or an object. Returns undefined if the link is disabled. By default, it is enabled
 * only in the DC/OS form of the configuration, which has a delegate.
 */
export function readDnsLinkSettings(config: ConfigObject): DnsLinkSettings | undefined {
  const value = field(config, "spartan") ?? field(config, "delegate") !== undefined;
  const section = asObject(typeof value === "boolean" ? { enable: value } : value, "spartan");
  return optional(section, "enable", asFlag) === false ? undefined : { dataDir: readDataDir(section) };
}

/** Does nothing if another attachment has already given the container the link. The caller rolls back a failure. */
export function addDnsLink(call: Call, host: Host, { dataDir }: DnsLinkSettings): void {
  const netns = requireNetns(call);
  const kernel = host.kernel();
  const attachment = toAttachment(call);
  inSandbox(host, netns, (container) => {
    if (container.link(DEVICE) !== undefined) return;
    const pool = { dataDir, sets: completeRangeSets([[RANGE]]), routes: [], resolvConf: undefined, requested: [] };
    const { ips } = leaseAddresses({ ...call, network: NETWORK }, host, pool);
    const { name: dev } = createVethPair(kernel, container, netns, attachment, MTU, undefined, host.clock.now());
    prepareGatewayLink(kernel, dev);
    kernel.apply([{ do: "link.set", dev, set: { alias: attachmentAlias(attachment), up: true } }]);
    for (const { address } of ips) {
      const own = hostPrefix(address.ip);
      container.apply([
        { do: "link.set", dev: DEVICE, set: { up: true } },
        { do: "address.add", address: { dev: DEVICE, address: own } },
        ...SERVERS.map((dst): Operation => ({ do: "route.replace", route: { dst, dev: DEVICE, source: own.ip } })),
      ]);
      kernel.apply([{ do: "route.replace", route: { dst: own, dev } }]);
    }
  });
}

/** Removes the link before it releases the address, so that the address is never allocated while in use. */
export function removeDnsLink(call: Call, host: Host, { dataDir }: DnsLinkSettings): void {
  const remove = (container: Kernel | undefined): void => deleteVethPair(host, container, toAttachment(call));
  const config = { at: "", fields: { ipam: { dataDir } } };
  if (call.netns === undefined) remove(undefined);
  else inSandbox(host, call.netns, remove);
  releaseAddresses({ ...call, network: NETWORK, config }, host);
}

export function checkDnsLink(call: Call, host: Host): void {
  const routes = inSandbox(host, requireNetns(call), (container) => container.routes({ family: 4 }));
  if (routes.filter(({ dev }) => dev === DEVICE).length >= SERVERS.length) return;
  throw new CniError(OWN_ERROR.notFound, `interface ${DEVICE} is missing, is down or has lost its routes`);
}

function toAttachment({ containerId }: Call): NetworkAttachment {
  return { network: NETWORK, containerId, ifname: DEVICE };
}
