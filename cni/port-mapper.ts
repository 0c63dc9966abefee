import type { FirewallEntry } from "../firewall/commands.ts";
import { checkFirewall } from "../firewall/firewall.ts";
import { closeHostPorts, gcHostPorts, openHostPorts } from "../firewall/host-ports.ts";
import type { Owner } from "../firewall/owner.ts";
import { buildHostPortEntries, DEFAULT_NAT_OPTIONS, type HostPortsRequest } from "../firewall/portmap-rules.ts";
import { messageOf, runAllSteps } from "../lib/error.ts";
import { asText, field, readList, required, unexpectedValueError } from "../lib/formats/go-json.ts";
import type { Parser } from "../lib/formats/shape.ts";
import { mayPredateMigration } from "./container-link.ts";
import { checkInterfaceName } from "./environment.ts";
import { CniError, toCniError } from "./error.ts";
import { removeIptablesMappings, removeNftMappings } from "./mesos-host-ports.ts";
import { type MapperDelegate, readDelegate } from "./port-mapper-delegate.ts";
import type { Call, Host, Plugin } from "./protocol.ts";
import { readMesosNetworkInfo } from "./request.ts";
import type { Result } from "./result.ts";
import { readPrevResult } from "./result-reader.ts";

/**
 * Error codes of the Mesos port mapper (port_mapper.hpp). Codes 100 (stdin) and 104 (command) are unused because the
 * dispatcher reports those failures with standard CNI codes.
 */
const MAPPER_ERROR = { config: 101, delegate: 102, firewall: 103 } as const;

type MapperOptions = Pick<HostPortsRequest, "mappings" | "excludeDevices">;

/**
 * Replaces the Mesos port mapper: connects the container through a delegate, then forwards host ports to the container.
 * `chain` names the original plugin's iptables chain. Only DEL uses that name, to remove the original plugin's rules.
 *
 * Host ports are unreachable from every interface in `excludeDevices`, whereas the original plugin honors only the last
 * entry. A container can always reach its own ports.
 *
 * `inProcess` looks up built-in delegates, which must not map host ports themselves.
 */
export function createPortMapperPlugin(inProcess: (type: string) => Plugin | undefined): Plugin {
  const readMapperDelegate = (call: Call) => withErrorCode(MAPPER_ERROR.config, () => readDelegate(call, inProcess));
  return {
    name: "mesos-cni-port-mapper",
    about: "dcos-net port mapper for Mesos: connects the container through a delegate and maps host ports to it",

    add(call, host) {
      const delegate = readMapperDelegate(call);
      const options = readOptions(call);
      const result = withErrorCode(MAPPER_ERROR.delegate, () => delegate.add(host));
      try {
        const entries = withErrorCode(MAPPER_ERROR.config, () => buildFirewallEntries(call, options, result));
        withErrorCode(MAPPER_ERROR.firewall, () => openHostPorts(host.kernel(), host.files, entries));
      } catch (error) {
        rollBack(call, host, delegate);
        throw error;
      }
      return result;
    },

    del(call, host) {
      runAllSteps([
        () =>
          withErrorCode(MAPPER_ERROR.firewall, () => closeHostPorts(host.kernel(), host.files, firewallOwner(call))),
        () => withErrorCode(MAPPER_ERROR.firewall, () => removeLegacyRules(call, host)),
        () => {
          const delegate = readMapperDelegate(call);
          withErrorCode(MAPPER_ERROR.delegate, () => delegate.run("DEL", host));
        },
      ]);
    },

    check(call, host) {
      readMapperDelegate(call).run("CHECK", host);
      const previous = readPrevResult(call.config, call.version);
      if (previous !== undefined) checkFirewall(host.kernel(), buildFirewallEntries(call, readOptions(call), previous));
    },

    gc(call, host) {
      runAllSteps([() => removeStaleHostPorts(call, host), () => readMapperDelegate(call).run("GC", host)]);
    },

    status: (call, host) => readMapperDelegate(call).run("STATUS", host),
  };
}

function readOptions(call: Call): MapperOptions {
  return withErrorCode(MAPPER_ERROR.config, () => {
    const { config } = call;
    required(config, "chain", asText);
    const excludeDevices = readList(config, "excludeDevices", asDevice);
    const info = readMesosNetworkInfo(config);
    if (info === undefined && field(config, "args") !== undefined) {
      throw unexpectedValueError(
        field(config, "args"),
        "args",
        "args with org.apache.mesos.network_info, or none at all",
      );
    }
    return { mappings: info?.portMappings ?? [], excludeDevices };
  });
}

/** Removes the iptables rules that the original Mesos port mapper created for this container. */
function removeLegacyRules(call: Call, host: Host): void {
  const chain = field(call.config, "chain");
  removeNftMappings(call, host, chain);
  if (mayPredateMigration(call, host)) removeIptablesMappings(call, host, chain, true);
}

/** Decodes an interface name that is safe to quote in nft syntax and contains no wildcard. */
const asDevice: Parser<string> = (value, at) => {
  const name = asText(value, at);
  checkInterfaceName(name);
  if (/["*\\]/.test(name)) throw unexpectedValueError(value, at, "the name of an interface");
  return name;
};

function firewallOwner({ network, containerId, ifname }: Call): Owner {
  return { network, containerId, ifname };
}

function buildFirewallEntries(call: Call, options: MapperOptions, { ips }: Result): FirewallEntry[] {
  return buildHostPortEntries({
    owner: firewallOwner(call),
    addresses: ips.map(({ address }) => address),
    ...DEFAULT_NAT_OPTIONS,
    ...options,
  });
}

function removeStaleHostPorts({ network, attachments }: Call, host: Host): void {
  if (attachments !== undefined) gcHostPorts(host.kernel(), host.files, network, attachments);
}

function rollBack(call: Call, host: Host, delegate: MapperDelegate): void {
  try {
    runAllSteps([
      () => closeHostPorts(host.kernel(), host.files, firewallOwner(call)),
      () => delegate.run("DEL", host),
    ]);
  } catch (error) {
    call.note(`rollback failed: ${messageOf(error)}`);
  }
}

/** Rethrows errors from `action` with a port mapper code and the original message. */
function withErrorCode<T>(code: number, action: () => T): T {
  try {
    return action();
  } catch (error) {
    const { message, details } = toCniError(error, "");
    throw new CniError(code, message, details);
  }
}
