import type { Kernel, LinkSpec } from "../kernel/kernel.ts";
import { VIP_DEVICE, VIP_DEVICE_ALIAS } from "../lib/dcos/names.ts";
import { hasErrno, messageOf, runAllSteps } from "../lib/error.ts";
import {
  asFlag,
  asObject,
  asText,
  type ConfigObject,
  field,
  optional,
  unexpectedValueError,
} from "../lib/formats/go-json.ts";
import type { Files } from "../lib/storage/files.ts";
import { CNI_ERROR, CniError, OWN_ERROR } from "./error.ts";
import { ensureForwarding } from "./forwarding.ts";
import { type MapperDelegate, readDelegate } from "./port-mapper-delegate.ts";
import type { Call, Host, Plugin } from "./protocol.ts";
import type { Result } from "./result.ts";
import { readPrevResult } from "./result-reader.ts";
import { inSandbox, requireNetns } from "./sandbox.ts";
import { addDnsLink, checkDnsLink, readDnsLinkSettings, removeDnsLink } from "./spartan.ts";

const DEFAULT_DIRECTORY = "/var/run/dcos/cni/l4lb";
const TEMPORARY = /\.tmp$/;
const utf8 = new TextDecoder();

interface Settings {
  readonly enabled: boolean;
  /** The directory in which namespaces are registered with the agent. */
  readonly directory: string;
}

/**
 * Provides DNS and virtual IPs inside a container that has no route to its node. The plugin adds a link to the DNS
 * server and registers the namespace with the agent, which then programs IPVS in that namespace. It accepts the DC/OS
 * plugin's configuration and works either with a `delegate` or in a chain.
 * `inProcess` looks up built-in delegates by type.
 *
 * This plugin differs from the DC/OS plugin as follows:
 * - It creates the device for virtual IPs before it registers the namespace.
 * - It brings up the loopback interface, because IPVS rejects backends otherwise.
 * - It rolls back a failed ADD and supports GC.
 */
export function createL4lbPlugin(inProcess: (type: string) => Plugin | undefined): Plugin {
  const readOptionalDelegate = (call: Call): MapperDelegate | undefined =>
    field(call.config, "delegate") === undefined ? undefined : readDelegate(call, inProcess);
  return {
    name: "dcos-l4lb",
    about: "dcos-net l4lb plugin: provides DNS and virtual IPs inside a container that has no route to its node",

    add(call, host) {
      const dnsLink = readDnsLinkSettings(call.config);
      const settings = readSettings(call.config);
      const delegate = readOptionalDelegate(call);
      const result = delegate === undefined ? requirePrevResult(call) : delegate.add(host);
      try {
        if (delegate !== undefined) ensureForwarding(call, host, 4, undefined);
        if (dnsLink !== undefined) addDnsLink(call, host, dnsLink);
        if (settings.enabled) register(call, host, settings);
      } catch (error) {
        rollBack(call, host, settings, delegate);
        throw error;
      }
      return result;
    },

    del(call, host) {
      runAllSteps([
        () => disconnectDns(call, host),
        () => unregister(call, host, readSettings(call.config)),
        () => readOptionalDelegate(call)?.run("DEL", host),
      ]);
    },

    check(call, host) {
      readOptionalDelegate(call)?.run("CHECK", host);
      const settings = readSettings(call.config);
      if (readDnsLinkSettings(call.config) !== undefined) checkDnsLink(call, host);
      if (settings.enabled) checkRegistration(call, host, settings);
    },

    gc(call, host) {
      runAllSteps([
        () => removeStaleRegistrations(host, readSettings(call.config)),
        () => readOptionalDelegate(call)?.run("GC", host),
      ]);
    },

    status(call, host) {
      readDnsLinkSettings(call.config);
      readSettings(call.config);
      readOptionalDelegate(call)?.run("STATUS", host);
    },
  };
}

function requirePrevResult(call: Call): Result {
  const previous = readPrevResult(call.config, call.version);
  if (previous !== undefined) return previous;
  throw new CniError(
    CNI_ERROR.invalidConfig,
    "no plugin connects the container",
    "configure a delegate, or chain this plugin after another one",
  );
}

function readSettings(config: ConfigObject): Settings {
  const section = optional(config, "minuteman", asObject);
  if (section === undefined) return { enabled: true, directory: DEFAULT_DIRECTORY };
  return {
    enabled: optional(section, "enable", asFlag) ?? true,
    directory: optional(section, "path", asDirectory) ?? DEFAULT_DIRECTORY,
  };
}

function asDirectory(value: unknown, at: string): string {
  const path = asText(value, at) || DEFAULT_DIRECTORY;
  if (!path.startsWith("/") || path.includes("\0")) throw unexpectedValueError(value, at, "an absolute path");
  return path.replace(/\/+$/, "");
}

function registrationPath({ containerId }: Call, { directory }: Settings): string {
  return `${directory}/${containerId}`;
}

function register(call: Call, host: Host, settings: Settings): void {
  const netns = requireNetns(call);
  inSandbox(host, netns, addDevice);
  host.files.makeDirectory(settings.directory);
  host.files.replace(registrationPath(call, settings), call.netnsPath, 0o644);
}

/**
 * Adds the dummy device that holds the virtual IPs. Uses an empty bridge instead if the kernel lacks the dummy driver.
 */
function addDevice(kernel: Kernel): void {
  kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
  if (kernel.link(VIP_DEVICE) !== undefined) return;
  const common = { name: VIP_DEVICE, up: true, alias: VIP_DEVICE_ALIAS } as const;
  const links: readonly LinkSpec[] = [
    { kind: "dummy", ...common },
    { kind: "bridge", ...common },
  ];
  let lastError: Error | undefined;
  for (const link of links) {
    [lastError] = kernel.attempt([{ do: "link.add", link }]);
    if (lastError === undefined || hasErrno(lastError, "EEXIST")) return;
  }
  if (lastError !== undefined) throw lastError;
}

function unregister(call: Call, host: Host, settings: Settings): void {
  host.files.remove(registrationPath(call, settings));
  if (call.netns === undefined) return;
  inSandbox(host, call.netns, (kernel) => {
    if (kernel.link(VIP_DEVICE)?.alias === VIP_DEVICE_ALIAS) kernel.apply([{ do: "link.delete", dev: VIP_DEVICE }]);
  });
}

function disconnectDns(call: Call, host: Host): void {
  const dnsLink = readDnsLinkSettings(call.config);
  if (dnsLink !== undefined) removeDnsLink(call, host, dnsLink);
}

function rollBack(call: Call, host: Host, settings: Settings, delegate: MapperDelegate | undefined): void {
  try {
    runAllSteps([
      () => disconnectDns(call, host),
      () => unregister(call, host, settings),
      () => delegate?.run("DEL", host),
    ]);
  } catch (error) {
    call.note(`rollback failed: ${messageOf(error)}`);
  }
}

function checkRegistration(call: Call, host: Host, settings: Settings): void {
  const path = registrationPath(call, settings);
  if (readRegistration(host.files, path) !== call.netnsPath) {
    throw new CniError(OWN_ERROR.notFound, `${path} does not contain the path of the container's namespace`);
  }
  const up = inSandbox(host, requireNetns(call), (kernel) => kernel.link(VIP_DEVICE)?.up);
  if (up !== true) throw new CniError(OWN_ERROR.notFound, `interface ${VIP_DEVICE} is missing or down`);
}

/** Registrations do not record their network, so GC removes only the registrations whose namespace no longer exists. */
function removeStaleRegistrations(host: Host, { directory }: Settings): void {
  for (const name of host.files.list(directory)) {
    if (name.startsWith(".") || TEMPORARY.test(name)) continue;
    const path = `${directory}/${name}`;
    const netns = host.kernel().openNetns(readRegistration(host.files, path) ?? "");
    if (netns === undefined) host.files.remove(path);
    netns?.close();
  }
}

function readRegistration(files: Files, path: string): string | undefined {
  const content = files.read(path);
  return content === undefined ? undefined : utf8.decode(content).trim();
}
