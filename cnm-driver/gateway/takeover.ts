import { DOCKER_HOLD, DOCKER_PORTS } from "../../firewall/docker-gateway.ts";
import { addFirewall, removeFirewall } from "../../firewall/firewall.ts";
import type { Owner } from "../../firewall/owner.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { openRuntimeNetns } from "../../kernel/netns/runtime.ts";
import { messageOf, tryOr } from "../../lib/error.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import type { Services } from "../../lib/services.ts";
import { compareText } from "../../lib/text/compare.ts";
import { addEndpointFirewall, buildFirewallSpec, closePorts, PORT_TABLES } from "../endpoint-firewall.ts";
import { hasPair } from "../endpoint-link.ts";
import { listGateways } from "../endpoint-routes.ts";
import { mergeReportedPorts } from "../host-port-choice.ts";
import { type DockerOverlay, resolveOverlay } from "../overlay.ts";
import type { EndpointRecord, GatewayRecord, NetworkRecord } from "../record.ts";
import type { DockerStore } from "../store.ts";
import type { DockerInquiry } from "./inquiry.ts";
import { GATEWAY_NETWORK } from "./network.ts";
import { type Routing, type RoutingPlan, takeDefaultRoute } from "./routing.ts";

/** Docker 20.10 configures the container after its last call, and starts the process within tens of milliseconds. */
const POLL_MS = 2;
const MAX_POLL_MS = 20;
/** If the namespace exists at Join, Docker calls the driver again after it has configured the container. */
const FALLBACK_POLL_MS = 100;
const START_TIMEOUT_MS = 60_000;
/** Docker reports the ports that it has chosen only after the container has started. */
const FOLLOW_UP_MS = 3000;
const FOLLOW_UP_POLL_MS = 10;
/** All starting containers share the block, so its owner is an endpoint that does not exist. */
const HOLD_OWNER: Owner = { network: "gateway.docker", containerId: "0".repeat(64), ifname: "docker" };

export interface TakeoverDependencies extends Pick<Services, "files" | "clock"> {
  readonly kernel: Kernel;
  readonly store: DockerStore;
  readonly overlays: () => readonly DockerOverlay[];
  readonly findEngineRoot: () => string | undefined;
  readonly onPortsChanged: () => void;
  readonly inquiry: DockerInquiry | undefined;
}

/** A joined endpoint that left the gateway to Docker. */
export interface Member {
  readonly network: NetworkRecord;
  readonly endpoint: EndpointRecord;
  readonly gateway: GatewayRecord;
}

/**
 * Moves a container's default route and host ports from Docker's gateway link to one of its endpoints, the carrier, and
 * then disconnects the link. See cnm-driver/README.md#design-choices.
 */
export class GatewayTakeover {
  readonly #dependencies: TakeoverDependencies;
  readonly #watches = new Map<string, { isRouted: boolean }>();
  /** Undefined until the first pass, because the previous agent may have left the block. */
  #isHeld: boolean | undefined;
  /** The kernel's revision at the last repair that left nothing to do. */
  #repairedRevision: number | undefined;
  #isStopped = false;

  constructor(dependencies: TakeoverDependencies) {
    this.#dependencies = dependencies;
  }

  /** Lists the carrier of each container. */
  listCarriers(): Member[] {
    return [...this.#groupMembers().values()].flatMap(([carrier]) => carrier ?? []);
  }

  /**
   * Returns true if a joining endpoint with ports leaves the gateway to Docker. Docker 28 removes the link if any
   * endpoint has an IPv6 gateway, and would then publish no IPv4 port. An IPv6-only endpoint and the container's other
   * endpoints therefore all follow the one that has joined first.
   */
  admits(network: NetworkRecord, { id, sandbox, addresses }: EndpointRecord & { sandbox: string }): boolean {
    if (network.internal) return false;
    if (this.#listOwnGateways(sandbox).some((other) => other.id !== id && !hasIpv4(other.addresses))) return false;
    return network.reportsPorts === true || (!hasIpv4(addresses) && this.#listMembers(sandbox).length > 0);
  }

  /**
   * Handles an endpoint that has joined or left a sandbox. Throws `conflict` if another container holds one of the host
   * ports.
   */
  update(sandbox: string | undefined, change: "joined" | "left"): void {
    if (sandbox === undefined) return;
    this.#updateHold();
    const members = this.#listMembers(sandbox);
    if (members.length === 0) return;
    this.#assign(sandbox, members.find(({ gateway }) => gateway.link !== undefined)?.gateway.link);
    const { kernel, findEngineRoot } = this.#dependencies;
    using netns = change === "joined" ? openRuntimeNetns(kernel, sandbox, findEngineRoot) : undefined;
    const pollMs = Math.min(MAX_POLL_MS, POLL_MS * (this.#watches.size + 1));
    void this.#watch(sandbox, netns === undefined ? pollMs : FALLBACK_POLL_MS);
  }

  /** Takes over if Docker has configured the container. `isConfigured` means that this is certain. Never throws. */
  advance(sandbox: string | undefined, isConfigured = false): void {
    if (sandbox !== undefined) tryOr(() => this.#takeOver(sandbox, undefined, isConfigured), undefined);
  }

  /** Follows the changes that Docker has made without a call to the driver. Throws the first error. */
  async repair(): Promise<void> {
    const { kernel } = this.#dependencies;
    const sandboxes = [...this.#groupMembers().keys()];
    const revision = sandboxes.length === 0 ? 0 : kernel.revision();
    if (revision === this.#repairedRevision) return;
    const results = await Promise.allSettled(
      sandboxes.map(async (sandbox) => !this.#watches.has(sandbox) && (await this.#followUp(sandbox))),
    );
    this.#updateHold();
    const failure = results.find((result) => result.status === "rejected");
    if (failure !== undefined) throw new Error(`gateway link: ${messageOf(failure.reason)}`);
    if (results.every((result) => result.status === "fulfilled" && result.value)) this.#repairedRevision = revision;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Errors are left to {@link repair}, which reports those that persist. */
  async #watch(sandbox: string, fixedMs: number): Promise<void> {
    const { clock } = this.#dependencies;
    const watch = { isRouted: false };
    this.#watches.set(sandbox, watch);
    this.#repairedRevision = undefined;
    const isOver = (): boolean =>
      this.#isStopped || this.#watches.get(sandbox) !== watch || this.#listMembers(sandbox).length === 0;
    const isRouted = (): boolean => {
      if (!isOver() && !watch.isRouted) this.advance(sandbox);
      return isOver() || watch.isRouted;
    };
    await pollUntil(clock, START_TIMEOUT_MS, isRouted, { fixedMs });
    const isDone = async (): Promise<boolean> => isOver() || (await this.#followUp(sandbox));
    await pollUntil(clock, FOLLOW_UP_MS, isDone, FOLLOW_UP_POLL_MS).catch(() => {});
    if (this.#watches.get(sandbox) === watch) this.#watches.delete(sandbox);
  }

  /** Returns true if nothing remains to do. */
  async #followUp(sandbox: string): Promise<boolean> {
    let result = this.#takeOver(sandbox);
    const isRanked = result !== undefined && (await this.#learnOrder(sandbox));
    if (result?.rival !== undefined) {
      const own = this.#listMembers(sandbox).map(({ endpoint }) => endpoint);
      const outranks = await this.#dependencies.inquiry?.outranks(own, result.rival);
      result = outranks === undefined || this.#isStopped ? undefined : this.#takeOver(sandbox, outranks);
    }
    if (result === undefined) return false;
    return (result.link === null || (await this.#learnPorts(sandbox))) && !result.isDraining && isRanked;
  }

  /** Applies `gw_priority` and the Docker networks' names. Returns false while Docker has not reported them. */
  async #learnOrder(sandbox: string): Promise<boolean> {
    const { store, inquiry } = this.#dependencies;
    const before = this.#listMembers(sandbox);
    const unranked = before.find(({ gateway }) => gateway.rank === undefined);
    if (before.length < 2 || unranked === undefined || inquiry === undefined) return true;
    const order = await inquiry.listInOrder(unranked.endpoint);
    const members = this.#listMembers(sandbox);
    if (order === undefined || this.#isStopped || members.some(({ endpoint }) => !order.includes(endpoint.id)))
      return false;
    for (const { endpoint, gateway } of members)
      store.putEndpoint({ ...endpoint, gateway: { ...gateway, rank: order.indexOf(endpoint.id) } });
    if (this.#listMembers(sandbox)[0]?.endpoint.id !== members[0]?.endpoint.id) this.#takeOver(sandbox);
    return true;
  }

  #takeOver(sandbox: string, outranks?: boolean, isConfigured = false): Routing | undefined {
    const watch = this.#watches.get(sandbox);
    const routing = this.#route(sandbox, watch?.isRouted === false, { outranks, isConfigured });
    if (routing === undefined) return undefined;
    if (watch !== undefined) watch.isRouted = true;
    if (routing.link !== undefined) this.#assign(sandbox, routing.link);
    this.#updateHold();
    return routing;
  }

  #route(
    sandbox: string,
    hasNewMembers: boolean,
    { outranks, isConfigured }: Pick<RoutingPlan, "outranks" | "isConfigured">,
  ): Routing | undefined {
    const { kernel, findEngineRoot } = this.#dependencies;
    const members = this.#listMembers(sandbox);
    using netns = members.length === 0 ? undefined : openRuntimeNetns(kernel, sandbox, findEngineRoot);
    if (netns === undefined) return undefined;
    using container = kernel.within(netns);
    return takeDefaultRoute(kernel, container, {
      macs: members.map(({ endpoint }) => endpoint.mac),
      gateways: members.flatMap(({ network, endpoint }) => listGateways(network, endpoint)),
      needsRoutes: hasNewMembers || members[0]?.gateway.link === undefined,
      isConfigured,
      aborts: members.some((member) => this.#isGuarded(member)),
      outranks: this.#hasOwnGateway(sandbox) ? false : outranks,
    });
  }

  /** Gives the host ports to the first member, unless another network is the gateway. */
  #assign(sandbox: string, found: GatewayRecord["link"]): void {
    const { kernel, files, store, overlays, onPortsChanged } = this.#dependencies;
    const members = this.#listMembers(sandbox);
    const link = this.#hasOwnGateway(sandbox) ? null : found;
    // The previous carrier must release the ports first.
    for (const member of members.toReversed()) {
      const { network, endpoint } = member;
      const { link: _link, ...rest } = member.gateway;
      const isCarrier = member === members[0];
      const ports = isCarrier && link !== null ? rest.ports : [];
      const next = { ...endpoint, ports, gateway: { ...rest, ...(isCarrier && link !== undefined && { link }) } };
      if (Bun.deepEquals(next, endpoint)) continue;
      const spec = buildFirewallSpec(network, next, resolveOverlay(overlays(), network));
      if (next.gateway.link && Bun.deepEquals(ports, endpoint.ports))
        addEndpointFirewall(kernel, files, spec, [DOCKER_PORTS]);
      else {
        if (endpoint.ports.length > 0 || member.gateway.link) closePorts(kernel, files, network.overlay, endpoint.id);
        if (ports.length > 0) addEndpointFirewall(kernel, files, spec, PORT_TABLES);
      }
      store.putEndpoint(next);
      if (!Bun.deepEquals(ports, endpoint.ports)) onPortsChanged();
    }
  }

  /** Returns false while Docker has not reported the ports that it chose. */
  async #learnPorts(sandbox: string): Promise<boolean> {
    const { store, inquiry } = this.#dependencies;
    const listIncomplete = () => this.#listMembers(sandbox).filter(({ gateway }) => gateway.hasUnknownPorts === true);
    const [first] = listIncomplete();
    if (first === undefined) return true;
    const ports = await inquiry?.findPorts(first.endpoint);
    if (ports === undefined || this.#isStopped) return false;
    for (const { endpoint, gateway } of listIncomplete()) {
      const { hasUnknownPorts: _unknown, binding: _binding, ...rest } = gateway;
      // Docker binds no ports on a macvlan network.
      store.putEndpoint({
        ...endpoint,
        gateway: ports.length > 0 ? { ...rest, ports: mergeReportedPorts(gateway, ports) } : rest,
      });
    }
    this.#assign(sandbox, this.#listMembers(sandbox)[0]?.gateway.link);
    return true;
  }

  /** Blocks the gateway bridge while a container that is under policy or isolated could use it. */
  #updateHold(): void {
    const { kernel, files } = this.#dependencies;
    const isHeld = [...this.#groupMembers().values()].some(
      (members) =>
        members.every(({ gateway }) => gateway.link === undefined) &&
        members.some((member) => this.#isGuarded(member) && hasPair(kernel, member.endpoint.id)),
    );
    if (isHeld === this.#isHeld) return;
    const elements = [{ set: "bridges", key: [GATEWAY_NETWORK], data: [] }];
    const entry = { table: DOCKER_HOLD, owner: HOLD_OWNER, chains: [], elements, addresses: [], conflicts: [] };
    if (isHeld) addFirewall(kernel, files, [entry]);
    else if (this.#isHeld || kernel.link(GATEWAY_NETWORK) !== undefined)
      removeFirewall(kernel, files, [DOCKER_HOLD], HOLD_OWNER);
    this.#isHeld = isHeld;
  }

  #isGuarded({ network }: Member): boolean {
    return this.#dependencies
      .overlays()
      .some(({ name, guard }) => name === network.overlay && guard?.bindAddresses === true);
  }

  /** Returns true if one of the driver's other networks is the container's gateway. */
  #hasOwnGateway(sandbox: string): boolean {
    return this.#listOwnGateways(sandbox).length > 0;
  }

  #listOwnGateways(sandbox: string): EndpointRecord[] {
    const { store } = this.#dependencies;
    return store
      .endpoints()
      .filter((each) => each.sandbox === sandbox && !each.gateway && store.network(each.network)?.internal === false);
  }

  #listMembers(sandbox: string): Member[] {
    return this.#groupMembers(sandbox).get(sandbox) ?? [];
  }

  /** Groups the members by sandbox, with the carrier first. */
  #groupMembers(only?: string): Map<string, Member[]> {
    const { store } = this.#dependencies;
    const members = store.endpoints().flatMap((endpoint) => {
      const { gateway, sandbox } = endpoint;
      if (gateway === undefined || sandbox === undefined || sandbox !== (only ?? sandbox)) return [];
      const network = store.network(endpoint.network);
      return network === undefined ? [] : { sandbox, network, endpoint, gateway };
    });
    const groups = Map.groupBy(members, ({ sandbox }) => sandbox);
    for (const group of groups.values()) group.sort(compareMembers);
    return groups;
  }
}

function hasIpv4(addresses: readonly string[]): boolean {
  return addresses.some((address) => !address.includes(":"));
}

/**
 * The link has only IPv4, so the carrier needs it too. Until Docker has reported its order, assumes its default:
 * dual-stack networks first, and then by name.
 */
function compareMembers(a: Member, b: Member): number {
  const rank = ({ gateway }: Member): number => gateway.rank ?? Number.MAX_SAFE_INTEGER;
  return (
    Number(hasIpv4(b.endpoint.addresses)) - Number(hasIpv4(a.endpoint.addresses)) ||
    rank(a) - rank(b) ||
    b.endpoint.addresses.length - a.endpoint.addresses.length ||
    compareText(a.network.overlay, b.network.overlay)
  );
}
