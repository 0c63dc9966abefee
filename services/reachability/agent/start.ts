import * as v from "valibot";
import { RESTRICTS_INGRESS } from "../../../agent/contracts/packet-path.ts";
import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import { hasLeft } from "../../../cluster/definition/contacts.ts";
import { contactKind } from "../../../cluster/definition/kinds/contact.ts";
import { identityKind } from "../../../cluster/definition/kinds/identity.ts";
import type { KnownMember } from "../../../cluster/membership/member.ts";
import { type Cluster, vtepName } from "../../../cluster/networks/cluster.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { Snapshot } from "../../../facts/view.ts";
import { EchoSocket } from "../../../kernel/sockets/echo.ts";
import { SynSocket } from "../../../kernel/sockets/syn.ts";
import { tryParseIp } from "../../../lib/address.ts";
import { memoLast, memoUntilChange } from "../../../lib/collections/memo.ts";
import { hasErrno, messageOf } from "../../../lib/error.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { Deferred } from "../../../lib/scheduling/deferred.ts";
import { StateFile } from "../../../lib/storage/state-file.ts";
import { wireguardFeature } from "../../../overlay/encryption/agent/wireguard/feature.ts";
import { WIREGUARD_DEVICE } from "../../../overlay/encryption/model.ts";
import type { PathSource } from "../confirmed-probes.ts";
import { ReachabilityMonitor, type SavedResults } from "../monitor.ts";
import type { PathObservation } from "../observation.ts";
import { listPeerHosts, onlyIpv4 } from "../peer-hosts.ts";
import { TICK_MS, TICK_PACE } from "../prober.ts";
import { ANSWER } from "../task-check.ts";
import { limitProbeSize } from "./probe-size.ts";

/** A resting agent wakes if a probe has no reply after this time, so that it finds a dead host within 3 seconds. */
const REPLY_CHECK_MS = 300;
const PROBE_OPERATION = "probe the other nodes";
const PROBE_IMPACT = "the tasks of a node count as unreachable whenever its agent is absent";

export const SAVED_RESULTS: v.GenericSchema<unknown, SavedResults> = v.object({
  hosts: v.array(v.tuple([v.string(), v.picklist(["serving", "host-only", "silent"])])),
  checks: v.array(
    v.object({
      node: v.string(),
      key: v.string(),
      expected: v.picklist(Object.values(ANSWER)),
      isReachable: v.boolean(),
    }),
  ),
});

/** Connects the monitor to the cluster, the kernel and the state directory. */
export class RunningReachability implements RunningFeature {
  readonly #context: FeatureContext;
  readonly #source: ClusterSource;
  readonly #monitor: ReachabilityMonitor;
  readonly #findTunnel;
  readonly #findUnderlay = memoLast((address: string) => onlyIpv4(tryParseIp(address)));
  readonly #listPeers = memoLast(
    (cluster: Cluster | undefined, nodes: Snapshot["nodes"], members: Iterable<KnownMember> | undefined, _: number) =>
      listPeerHosts({
        self: this.#source.self.id,
        cluster,
        nodes,
        members,
        gossipPort: this.#context.config.gossip_port,
        isRemoved: ({ id }) => this.#isRemoved(id),
      }),
  );
  /** Counts the changes of the records that can remove a node. */
  #definitionRevision = 0;
  #problem: string | undefined;
  #isReady = false;
  readonly #replyCheck = new Deferred(
    () => void (this.#monitor.hosts.isUncertain() && this.#context.clock.rest?.stir()),
  );

  constructor(context: FeatureContext, source: ClusterSource) {
    const { clock, random, kernel, files, config, log } = context;
    this.#context = context;
    this.#source = source;
    this.#findTunnel = memoUntilChange(kernel, (cluster: Cluster, hasWireguard: boolean, _mtu: number) =>
      this.#readTunnel(cluster, hasWireguard),
    );
    const file = new StateFile(files, `${config.state_dir}/reachability.json`, { schema: SAVED_RESULTS });
    this.#monitor = new ReachabilityMonitor({
      view: source.facts.view,
      clock,
      random,
      openEcho: (from) => kernel.enter(() => EchoSocket.open(from)),
      openSyn: (from, ports) => kernel.enter(() => SynSocket.open(from, ports)),
      saved: file.tryRead(),
      save(results) {
        try {
          file.write(results);
        } catch (error) {
          // The probes restore the results within seconds, and the snapshot writer reports the disk.
          log.debug("probe results not saved", { problem: messageOf(error) });
        }
      },
      publishSilentPeers: (silentPeers) => source.publishFields({ silentPeers }),
      isRestricted: (address) => RESTRICTS_INGRESS.read(context.state)?.(address) === true,
      onError: (error) => {
        // The overlay's reconciler adds the tunnel's address, and another check reports a lost host address.
        if (!hasErrno(error, "EADDRNOTAVAIL")) this.#problem = messageOf(error);
      },
    });
    const onRecords = (nodes: readonly string[]): void => this.#withdrawRemoved(nodes);
    context.own(
      source.definition.subscribe(identityKind, onRecords),
      source.definition.subscribe(contactKind, onRecords),
    );
    // The features that start later must see the saved results.
    this.#tick();
    startTimer(clock, "probes", TICK_PACE, ({ intervalMs }) => {
      // Each arriving node would rebuild the index of all peers, and a joining node has no tunnel to probe yet.
      if (source.isLoading === true && source.current() === undefined) return;
      this.#tick();
      if (intervalMs > TICK_MS) this.#replyCheck.request(clock, REPLY_CHECK_MS);
      else if (this.#monitor.hosts.watched.size > 0 || !this.arePathsHealthy) clock.rest?.stir();
    });
  }

  get arePathsHealthy(): boolean {
    return this.#monitor.hosts.tunnel.areAllHealthy;
  }

  /** Returns the tunnel probe results. Omits the nodes whose silence an absent agent already explains. */
  paths(): PathObservation[] {
    const { hosts } = this.#monitor;
    const absent = new Map(
      [...this.#source.members()].flatMap(({ id, status }) => (status === "alive" ? [] : [[id, status]])),
    );
    const isListed = (node: string): boolean =>
      !absent.has(node) || (absent.get(node) === "unreachable" && hosts.stateOf(node) === "serving");
    return hosts.tunnel.report().filter(({ node }) => isListed(node));
  }

  ready(): void {
    this.#isReady = true;
  }

  stop(): void {
    this.#replyCheck.cancel();
    this.#monitor.stop();
  }

  #tick(): void {
    const { isStatic, config, retries } = this.#context;
    const source = this.#source;
    const before = source.facts.view.snapshot();
    const cluster = source.current()?.cluster;
    const hasWireguard = this.#context.find(wireguardFeature)?.routing !== undefined;
    this.#problem = undefined;
    this.#monitor.tick({
      peers: this.#listPeers(cluster, before.nodes, isStatic ? undefined : source.members(), this.#definitionRevision),
      cluster,
      tunnel: cluster && this.#findTunnel(cluster, hasWireguard, config.overlay_mtu),
      underlay: this.#findUnderlay(source.self.addresses[0] ?? ""),
      suspects: source.suspects?.() ?? [],
      isComplete: this.#isReady && source.isSettled,
    });
    retries.note(PROBE_OPERATION, this.#problem, PROBE_IMPACT);
    if (source.facts.view.snapshot() !== before) this.#context.notifyStateChanged();
  }

  #readTunnel({ nodes, vni }: Cluster, hasWireguard: boolean): PathSource | undefined {
    const { kernel, config } = this.#context;
    const from = onlyIpv4(nodes.find(({ name }) => name === this.#source.self.id)?.vtep.ip.ip);
    // WireGuard has the smaller MTU.
    const link = (hasWireguard ? kernel.link(WIREGUARD_DEVICE) : undefined) ?? kernel.link(vtepName(vni));
    return from && link && { from, full: limitProbeSize(config, link.mtu) };
  }

  #isRemoved(node: string): boolean {
    const { definition, tunnelKeys, facts } = this.#source;
    return (
      tunnelKeys?.identities.check(node) === "removed" || (!facts.view.isCurrent(node) && hasLeft(definition, node))
    );
  }

  /** The routes and the tunnel of a removed node disappear before its facts do, so this cannot wait for a probe. */
  #withdrawRemoved(nodes: readonly string[]): void {
    const { self, facts } = this.#source;
    this.#definitionRevision += 1;
    const removed = nodes.filter((id) => id !== self.id && facts.view.snapshot().nodes.has(id) && this.#isRemoved(id));
    facts.view.apply(removed.map((owner) => ({ type: "host", owner, state: "silent" })));
  }
}
