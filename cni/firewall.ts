import { admitBridge, type BridgeAdmission, isAdmitted, isReservedChain } from "../firewall/host/cni-chains.ts";
import { hasFirewalld } from "../firewall/host/firewalld.ts";
import { withFirewallLock } from "../firewall/lock.ts";
import { asKeyword, asText, optional } from "../lib/formats/go-json.ts";
import { isFailedCheckFatal } from "./arguments.ts";
import { CNI_ERROR, CniError, OWN_ERROR } from "./error.ts";
import type { Call, Host, Plugin } from "./protocol.ts";
import { checkConvertible, type Result } from "./result.ts";
import { requirePrevResult } from "./result-reader.ts";

/** The names that are valid in both iptables and nft. */
const CHAIN_NAME = /^[A-Za-z][\w.-]{0,27}$/;
const BRIDGE_NAME = /^[\w.@-]+$/;
const LEGACY_TABLES = { ip: "ip_tables_names", ip6: "ip6_tables_names" } as const;

/** A chained plugin that lets the containers' connections, and those to their published ports, through iptables. */
export const firewall: Plugin = {
  name: "firewall",
  about: "dcos-net firewall plugin: allows the traffic of the container's bridge in iptables",

  add(call, host) {
    const previous = requirePrevResult(call.config, call.version);
    checkConvertible(call.version, previous.ips);
    const admissions = planAdmissions(call, host, previous);
    withFirewallLock(host.files, () => admitBridge(host.kernel(), admissions));
    return previous;
  },

  // The rules belong to the bridge, so neither a DEL nor a lost DEL leaves anything of the container.
  del() {},
  gc() {},

  check(call, host) {
    if (isFailedCheckFatal(call.args)) return;
    for (const admission of planAdmissions(call, host, requirePrevResult(call.config, call.version)))
      if (!isAdmitted(host.kernel(), admission))
        throw new CniError(OWN_ERROR.notFound, `the iptables rules of bridge ${admission.bridge} are missing`);
  },

  status(call, host) {
    readAdminChain(call, host);
  },
};

function planAdmissions(call: Call, host: Host, { ips, interfaces }: Result): BridgeAdmission[] {
  const adminChain = readAdminChain(call, host);
  const families = new Set(ips.map(({ address }) => (address.ip.family === 4 ? "ip" : "ip6")));
  if (families.size === 0) return [];
  const kernel = host.kernel();
  const bridge = interfaces.find(
    ({ name, sandbox }) => !sandbox && BRIDGE_NAME.test(name) && kernel.link(name)?.kind === "bridge",
  )?.name;
  if (bridge === undefined) throw unsupportedError("a network without a bridge");
  return [...families].map((family) => {
    const legacy = new TextDecoder().decode(host.files.read(`/proc/thread-self/net/${LEGACY_TABLES[family]}`));
    // Any program can load an unused legacy table, so it counts only if iptables-nft is unused.
    if (/^filter$/m.test(legacy) && kernel.nftables.chains(family, "filter") === undefined)
      throw unsupportedError("iptables-legacy");
    return { family, bridge, adminChain };
  });
}

/** Validates all settings, of which only the name of the administrator's chain can vary. */
function readAdminChain({ config }: Call, host: Host): string {
  const backend = optional(config, "backend", asKeyword(["", "iptables", "firewalld"])) ?? "";
  if (backend === "firewalld" || (backend === "" && hasFirewalld(host.kernel())))
    throw unsupportedError("the firewalld backend");
  const policy = optional(config, "ingressPolicy", asText) || "open";
  if (policy !== "open") throw unsupportedError(`ingressPolicy ${JSON.stringify(policy.slice(0, 60))}`);
  const chain = optional(config, "iptablesAdminChainName", asText) || "CNI-ADMIN";
  if (CHAIN_NAME.test(chain) && !isReservedChain(chain)) return chain;
  throw new CniError(
    CNI_ERROR.invalidConfig,
    `invalid iptablesAdminChainName ${JSON.stringify(chain.slice(0, 60))}`,
    "name a chain of your own, with a letter and then at most 27 letters, digits, _, . and -",
  );
}

function unsupportedError(feature: string): CniError {
  return new CniError(
    CNI_ERROR.unsupportedField,
    `the dcos-net firewall plugin does not support ${feature}`,
    "install the reference firewall plugin in its place",
  );
}
