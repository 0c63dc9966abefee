import type { FirewallEntry } from "../firewall/commands.ts";
import { checkFirewall } from "../firewall/firewall.ts";
import { closeHostPorts, gcHostPorts, openHostPorts } from "../firewall/host-ports.ts";
import { removeLegacyHostPorts } from "../firewall/legacy-rules.ts";
import { buildHostPortEntries, HOST_PORTS, type HostPortsRequest } from "../firewall/portmap-rules.ts";
import type { Prefix } from "../lib/address.ts";
import { runAllSteps } from "../lib/error.ts";
import {
  arrayOf,
  asFlag,
  asInteger,
  asKeyword,
  asText,
  type ConfigObject,
  field,
  optional,
  unexpectedValueError,
} from "../lib/formats/go-json.ts";
import type { Parser } from "../lib/formats/shape.ts";
import { isFailedCheckFatal } from "./arguments.ts";
import { CNI_ERROR, CniError } from "./error.ts";
import type { Call, Plugin } from "./protocol.ts";
import { readRuntimeRequest } from "./request.ts";
import { checkConvertible, type Result } from "./result.ts";
import { requirePrevResult } from "./result-reader.ts";

/** The portmap options (cni.dev, "portmap"). */
type Settings = Pick<HostPortsRequest, "snat" | "masqAll" | "conditions">;

/**
 * A chained plugin that publishes host ports with nftables. It accepts the reference plugin's configuration. Unlike the
 * reference plugin, this plugin rejects ports held by another container, needs no portMappings for DEL, supports GC and
 * applies conditions per container.
 */
export function createPortmapPlugin(name: string): Plugin {
  return {
    name,
    about: "dcos-net portmap plugin: forwards host ports to the container",

    add(call, host) {
      const previous = requirePrevResult(call.config, call.version);
      checkConvertible(call.version, previous.ips);
      openHostPorts(host.kernel(), host.files, buildFirewallEntries(call, previous));
      return previous;
    },

    del({ network, containerId, ifname }, host) {
      runAllSteps([
        () => closeHostPorts(host.kernel(), host.files, { network, containerId, ifname }),
        () => removeLegacyHostPorts(host.kernel(), { network, containerId }),
      ]);
    },

    check(call, host) {
      if (isFailedCheckFatal(call.args)) return;
      checkFirewall(host.kernel(), buildFirewallEntries(call, requirePrevResult(call.config, call.version)));
    },

    gc({ network, attachments }, host) {
      if (attachments !== undefined) gcHostPorts(host.kernel(), host.files, network, attachments);
    },

    status(call, host) {
      readSettings(call.config);
      host.kernel().nftables.chains(HOST_PORTS[4].family, HOST_PORTS[4].name);
    },
  };
}

function buildFirewallEntries(call: Call, previous: Result): FirewallEntry[] {
  const { network, containerId, ifname } = call;
  const settings = readSettings(call.config);
  const mappings = readRuntimeRequest(call.config).portMappings;
  if (mappings.length === 0) return [];
  const owner = { network, containerId, ifname };
  const addresses = containerAddresses(previous, ifname);
  const entries = buildHostPortEntries({ owner, addresses, mappings, ...settings, excludeDevices: [] });
  if (entries.length === 0) call.note("no port mapping matches the container's address families: nothing was mapped");
  return entries;
}

/** Returns the addresses of `ifname` and any addresses that have no interface index. */
function containerAddresses({ ips, interfaces }: Result, ifname: string): readonly Prefix[] {
  const isOwn = (index: number | undefined) => {
    const link = index === undefined ? undefined : interfaces[index];
    return link === undefined || (link.name === ifname && link.sandbox !== undefined);
  };
  return ips.filter((ip) => isOwn(ip.interface)).map(({ address }) => address);
}

/**
 * `backend` and `markMasqBit` are validated but have no effect. This plugin always uses nftables, and it selects the
 * packets to masquerade by address instead of by packet mark.
 */
function readSettings(config: ConfigObject): Settings {
  optional(config, "backend", asKeyword(["iptables", "nftables"]));
  optional(config, "markMasqBit", asInteger(0, 31));
  rejectMarkChain(config);
  return {
    snat: optional(config, "snat", asFlag) ?? true,
    masqAll: optional(config, "masqAll", asFlag) ?? false,
    conditions: { 4: readConditions(config, "conditionsV4"), 6: readConditions(config, "conditionsV6") },
  };
}

function rejectMarkChain(config: ConfigObject): void {
  const chain = field(config, "externalSetMarkChain");
  if (chain === undefined) return;
  throw new CniError(
    CNI_ERROR.unsupportedField,
    `unsupported externalSetMarkChain ${JSON.stringify(chain)}`,
    "nftables cannot use an iptables chain; omit the key to masquerade packets without marks",
  );
}

/** Joins the tokens of an nft match. Rejects iptables syntax, which starts with `-` or `!`. */
function readConditions(config: ConfigObject, key: string): string | undefined {
  const words = optional(config, key, arrayOf(asConditionWord)) ?? [];
  if (/^[-!]/.test(words[0] ?? "")) {
    throw new CniError(
      CNI_ERROR.unsupportedField,
      `unsupported ${key} ${JSON.stringify(words)}`,
      'iptables matches are not supported; use nftables syntax, such as ["ip","saddr","10.0.0.0/8"]',
    );
  }
  return words.length === 0 ? undefined : words.join(" ");
}

/** Rejects tokens that could end the rule and inject another command. */
const asConditionWord: Parser<string> = (value, at) => {
  const word = asText(value, at);
  if (/[;#\\\s]/.test(word) || word === "") throw unexpectedValueError(value, at, "a single nft token");
  return word;
};
