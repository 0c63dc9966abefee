import { LOCK_DIRECTORY } from "../firewall/lock-directory.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { type Family, formatIp, type Ip, networkPrefix, offsetIp, parsePrefix } from "../lib/address.ts";
import { messageOf, NetError, runAllSteps } from "../lib/error.ts";
import { asAbsolutePath, asObject, type ConfigObject, child, optional, required } from "../lib/formats/go-json.ts";
import { recordDirectory } from "../lib/host/container-records.ts";
import { lockAttachment } from "./attachment-lock.ts";
import { type AttachmentRecord, AttachmentRecords, recordKey } from "./attachment-records.ts";
import { type BridgeConfig, readBridgeConfig } from "./bridge-config.ts";
import { ensureBridge, ensureGateways } from "./bridge-device.ts";
import type { FirewallRequest } from "./bridge-firewall.ts";
import {
  awaitForwarding,
  configureInterface,
  createVethPair,
  deleteVethPair,
  gatewayFor,
  gatewayPrefixes,
  joinBridge,
  mayPredateMigration,
  notifyNeighbors,
} from "./container-link.ts";
import { ensureForwarding } from "./forwarding.ts";
import { clearLeasedAddresses } from "./host-local.ts";
import { findDataDir, ipamAdd, ipamDel, ipamStatus, isExternalIpam } from "./ipam.ts";
import type { NamedContainer } from "./named-container.ts";
import type { Call, Host, Plugin } from "./protocol.ts";
import { readMesosNetworkInfo, readRuntimeRequest } from "./request.ts";
import { checkConvertible, EMPTY_RESULT, type Result } from "./result.ts";
import { requireNetns } from "./sandbox.ts";

const loadRare = () => require("./rare.ts") as typeof import("./rare.ts");
/** Only kernels without tcx need this code, so it is not part of the chunk that every overlay loads. */
const loadEarlyQdisc = () => require("./early-qdisc.ts") as typeof import("./early-qdisc.ts");

/**
 * Creates a bridge plugin. With `isAllInOne`, the plugin also handles port mappings and the `bandwidth` capability.
 * Otherwise it leaves both features to chained plugins, as the reference plugin does, so that no port is mapped twice.
 */
export function createBridgePlugin(name: string, about: string, isAllInOne: boolean): Plugin {
  return {
    name,
    about,
    add: (call, host) => add(call, host, isAllInOne),
    del: (call, host) => del(call, host, isAllInOne),
    check: (call, host) => loadRare().checkBridge(call, host, isAllInOne ? readPortMappings(call) : []),
    gc: (call, host) => loadRare().gcBridge(call, host),
    status: (call, host) => status(call, host, isAllInOne),
  };
}

/** Rollback steps for an ADD in progress, oldest first. */
type RollbackSteps = (() => void)[];

function add(call: Call, host: Host, isAllInOne: boolean): Result {
  const config = readConfig(call);
  const netns = requireNetns(call);
  const ports = isAllInOne ? readPortMappings(call) : [];
  const bandwidth = isAllInOne ? optional(child(call.config, "runtimeConfig"), "bandwidth", asObject) : undefined;
  const applyBandwidthLimit = bandwidth && loadRare().readBandwidth(bandwidth);
  const names = readNameSettings(call);
  const named = names && loadRare().findNamedContainer(call, host.files, names);
  const taskDnsFile = optional(child(call.config, "dcosNet"), "taskDnsFile", asAbsolutePath);
  const undo: RollbackSteps = [];
  const lock = lockAttachment(host.files, call);
  const container = host.kernel().within(netns);
  try {
    const dockerInterface = findDockerInterface(call, host, container, config);
    if (dockerInterface !== undefined) throw loadRare().alreadyAttachedError(call.network, dockerInterface);
    if (config.guard !== undefined) loadRare().awaitGuard(call, host, config.guard, config.bridge);
    const result = attach(call, host, container, config, undo, named);
    applyBandwidthLimit?.(host.kernel(), container, result);
    const request: FirewallRequest = { attachment: call, config, ports, result };
    if (ports.length > 0 || config.ipMasq || config.macspoofchk || config.guard?.bindAddresses) {
      loadRare().addAttachmentFirewall(host, request);
    }
    named?.register(result, result.interfaces[HOST_INTERFACE]?.name ?? "");
    return taskDnsFile === undefined ? result : loadRare().withMesosTaskDns(call, host, taskDnsFile, result);
  } catch (error) {
    rollBack(undo, call);
    throw error;
  } finally {
    container.close();
    lock.release();
  }
}

/** A container that Docker has attached already has eth0, so a call for that name needs no queries. */
function findDockerInterface(call: Call, host: Host, container: Kernel, { bridge }: BridgeConfig): string | undefined {
  return call.ifname === "eth0" ? undefined : loadRare().findDockerInterface(host.kernel(), container, bridge);
}

/**
 * Sets up everything except the firewall. Built-in IPAM runs first, because an exhausted pool is the most likely
 * failure and is cheap to detect. External IPAM plugins run after the interface exists.
 */
function attach(
  call: Call,
  host: Host,
  container: Kernel,
  config: BridgeConfig,
  undo: RollbackSteps,
  named: NamedContainer | undefined,
): Result {
  const kernel = host.kernel();
  const records = new AttachmentRecords(kernel, host.files);
  const record = describeAttachment(call, config);
  const predecessor = records.read(recordKey(call));
  if (predecessor !== undefined) loadRare().reclaimPredecessor(host, predecessor);
  const allocate = () => {
    const leased = withGateways(allocateAddresses(call, host, config, undo, named?.previousAddresses()), config);
    writeRecord(call, records, { ...record, addresses: leased.ips.map(({ address }) => formatIp(address.ip)) }, undo);
    clearLeasedAddresses(call, host, leased, config.ipMasq);
    return named?.withDns(leased) ?? leased;
  };
  const allocatesAfterLink = config.ipam !== undefined && isExternalIpam(config.ipam.type);
  const earlyAllocation = allocatesAfterLink ? undefined : allocate();
  const bridge = ensureBridge(kernel, config);
  if (config.guard !== undefined) loadRare().ensureBridgeOptions(kernel, config.guard, config.bridge);
  if (earlyAllocation !== undefined) configureGateway(call, host, config, earlyAllocation);
  const mtu = config.mtu ?? bridge.mtu;
  const pair = createVethPair(kernel, container, requireNetns(call), call, mtu, config.mac, host.clock.now());
  // From here on, the rollback is a release, which keeps the leases for as long as the link exists.
  undo.length = 0;
  undo.push(() => loadRare().releaseAttachment(host, record, [() => deleteVethPair(host, container, call)]));
  if (config.clsact) loadEarlyQdisc().prepareForFlowCache(kernel, pair.name, call.config);
  joinBridge(kernel, pair.name, call, bridge, config);
  const allocation = earlyAllocation ?? allocate();
  if (allocatesAfterLink) configureGateway(call, host, config, allocation);
  if (!config.disableContainerInterface) {
    configureInterface(container, call.ifname, allocation, config);
    awaitForwarding(kernel, pair.name);
    notifyNeighbors(container, call.ifname, pair.containerMac);
  }
  return {
    interfaces: [
      { name: bridge.name, mac: bridge.mac, mtu: bridge.mtu },
      { name: pair.name, mac: pair.mac, mtu },
      { name: call.ifname, mac: pair.containerMac, mtu, sandbox: call.netnsPath },
    ],
    ips: allocation.ips,
    routes: allocation.routes,
    dns: config.dns ?? allocation.dns,
  };
}

function describeAttachment(call: Call, { ipam }: BridgeConfig): AttachmentRecord {
  const { network, containerId, ifname } = call;
  const names = readNameSettings(call);
  const namesDirectory = names && required(names, "directory", asAbsolutePath);
  const taskFile = optional(child(call.config, "dcosNet"), "taskFile", asAbsolutePath);
  return { network, containerId, ifname, dataDir: findDataDir(call, ipam?.type), namesDirectory, taskFile };
}

/** Without a record, the container still runs, but only DEL or GC releases it. A duplicate ADD keeps the record. */
function writeRecord(call: Call, records: AttachmentRecords, record: AttachmentRecord, undo: RollbackSteps): void {
  if (records.read(recordKey(record)) !== undefined) return;
  try {
    records.write(record);
    undo.unshift(() => records.remove(record));
  } catch (error) {
    call.note(`cannot record the attachment: ${messageOf(error)}`);
  }
}

/** A failed allocation leaves no state, so the rollback step is registered only on success. */
function allocateAddresses(
  call: Call,
  host: Host,
  { ipam, guard }: BridgeConfig,
  undo: RollbackSteps,
  preferred?: readonly Ip[],
): Result {
  if (ipam === undefined) {
    checkConvertible(call.version, []);
    return EMPTY_RESULT;
  }
  const leased = ipamAdd(call, host, ipam.type, preferred);
  const release = () => ipamDel(call, host, ipam.type);
  undo.push(release);
  checkConvertible(call.version, leased.ips);
  if (guard?.identities === undefined) return leased;
  const allocate = () => ipamAdd(call, host, ipam.type);
  return loadRare().avoidStaleIdentity(call, host, guard.identities, leased, { allocate, release });
}

function configureGateway(call: Call, host: Host, config: BridgeConfig, { ips }: Result): void {
  const gateways = gatewayPrefixes(ips);
  if (!config.isGateway || gateways.length === 0) return;
  const kernel = host.kernel();
  const dev = config.vlan === 0 ? config.bridge : loadRare().ensureVlanGateway(kernel, config);
  ensureGateways(kernel, dev, gateways, config.forceAddress, call.note);
  for (const family of new Set(gateways.map(({ ip }) => ip.family))) ensureForwarding(call, host, family, dev);
}

function readConfig(call: Call): BridgeConfig {
  return readBridgeConfig(call.config, readRuntimeRequest(call.config), call.args);
}

/** A `dcos` network that the agent has not configured is a single-host network, whose containers are recorded too. */
function readNameSettings({ config, args }: Call): ConfigObject | undefined {
  const own = child(config, "dcosNet");
  const given = optional(own, "names", asObject);
  if (given !== undefined || config.fields["type"] !== "dcos" || own.fields["managed"] === true) return given;
  const fields = { directory: recordDirectory(LOCK_DIRECTORY), local: true };
  return /K8S_POD_NAME=|NERDCTL_/.test(args) ? { at: "dcosNet.names", fields } : undefined;
}

function readPortMappings(call: Call): FirewallRequest["ports"] {
  return [...readRuntimeRequest(call.config).portMappings, ...(readMesosNetworkInfo(call.config)?.portMappings ?? [])];
}

/**
 * Applies defaults. With isGateway, the gateway defaults to the subnet's first address. With isDefaultGateway, each
 * address family gets a default route.
 */
function withGateways(leased: Result, config: BridgeConfig): Result {
  const ips = leased.ips.map((ip) => {
    const first = offsetIp(networkPrefix(ip.address).ip, 1);
    const derived = config.isGateway && ip.gateway === undefined && first !== undefined ? { gateway: first } : {};
    return { ...ip, ...derived, interface: CONTAINER_INTERFACE };
  });
  const families = new Set(ips.map(({ address }) => address.ip.family));
  const missing = [...families].filter((family) => !hasDefaultRoute(leased, family));
  const defaults = missing.flatMap((family) => {
    const gw = gatewayFor(family, ips);
    return gw === undefined ? [] : [{ dst: DEFAULT_ROUTE[family], gw }];
  });
  return { ...leased, ips, routes: config.isDefaultGateway ? [...leased.routes, ...defaults] : leased.routes };
}

/** Indexes of the ends of the veth pair in the result, after the bridge. */
const HOST_INTERFACE = 1;
const CONTAINER_INTERFACE = 2;
const DEFAULT_ROUTE = { 4: parsePrefix("0.0.0.0/0"), 6: parsePrefix("::/0") } as const;

function hasDefaultRoute({ routes }: Result, family: Family): boolean {
  return routes.some(({ dst }) => dst.length === 0 && dst.ip.family === family);
}

function rollBack(undo: RollbackSteps, call: Call): void {
  for (const step of undo.toReversed()) {
    try {
      step();
    } catch (error) {
      call.note(`rollback failed: ${messageOf(error)}`);
    }
  }
}

function del(call: Call, host: Host, isAllInOne: boolean): void {
  const config = readConfig(call);
  const described = describeAttachment(call, config);
  const lock = lockAttachment(host.files, call);
  const container = call.netns && host.kernel().within(call.netns);
  const { ipam } = config;
  try {
    // A runtime can omit the arguments from which ADD has derived the container's names.
    const stored = new AttachmentRecords(host.kernel(), host.files).read(recordKey(described));
    const record = { ...described, namesDirectory: described.namesDirectory ?? stored?.namesDirectory };
    loadRare().releaseAttachment(host, record, [
      () => (isAllInOne && mayPredateMigration(call, host) ? removeMesosHostPorts(call, host, config) : undefined),
      // An external IPAM plugin, such as DHCP, can need the interface.
      () => (ipam !== undefined && isExternalIpam(ipam.type) ? ipamDel(call, host, ipam.type) : undefined),
      () => {
        // After a refused ADD, the container's interface of that name can be Docker's, so only the host end counts.
        const isDockers = container && findDockerInterface(call, host, container, config) !== undefined;
        deleteVethPair(host, isDockers ? undefined : container, call);
      },
      // If the reference plugin connected this container, remove the iptables rules that it created.
      () => (config.ipMasq ? loadRare().removeLegacyMasquerade(host.kernel(), call) : undefined),
    ]);
  } finally {
    container?.close();
    lock.release();
  }
}

/** The Mesos overlay module names the port mapper's chain after the bridge. */
function removeMesosHostPorts(call: Call, host: Host, { bridge }: BridgeConfig): void {
  const { removeIptablesMappings, removeNftMappings } = loadRare();
  const chain = bridge.toUpperCase();
  runAllSteps([() => removeNftMappings(call, host, chain), () => removeIptablesMappings(call, host, chain, false)]);
}

/**
 * Nomad skips DEL if STATUS fails, so a pool that failed STATUS would stay full. The all-in-one plugin therefore leaves
 * a full pool and missing isolation rules for ADD to report.
 */
function status(call: Call, host: Host, isAllInOne: boolean): void {
  const config = readConfig(call);
  // Querying any table verifies that nftables works.
  if (config.ipMasq) host.kernel().nftables.chains("ip", "dcos_masquerade");
  if (config.guard !== undefined && !isAllInOne) loadRare().awaitGuard(call, host, config.guard, config.bridge, 0);
  const link = host.kernel().link(config.bridge);
  if (link !== undefined && link.kind !== "bridge") ensureBridge(host.kernel(), config);
  try {
    if (config.ipam !== undefined) ipamStatus(call, host, config.ipam.type);
  } catch (error) {
    if (!isAllInOne || !(error instanceof NetError) || error.code !== "exhausted") throw error;
    call.note(messageOf(error));
  }
}
