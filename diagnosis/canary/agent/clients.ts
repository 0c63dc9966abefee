import type { FeatureContext } from "../../../agent/feature.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import { overlayRange } from "../../../cluster/networks/subnet.ts";
import { DNS_STATE } from "../../../dns/agent/state.ts";
import type { DroppedPath, DropWatch } from "../../../kernel/trace/drop-watch.ts";
import { VIP_STATE } from "../../../l4lb/agent/state.ts";
import { contains, formatIp, parseIp } from "../../../lib/address.ts";
import { isCanaryLink } from "../../../lib/canary.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/error.ts";
import { memoLast, memoUntilChange } from "../../../lib/memo.ts";
import { sleep } from "../../../lib/poll.ts";
import { forEachSliced, runSliced } from "../../../lib/time-slice.ts";
import { splitWords } from "../../../lib/words.ts";
import { evidenceFeature } from "../../evidence/agent/feature.ts";
import type { CaptureResult, Explanation } from "../../evidence/model.ts";
import { trafficCountersFeature } from "../../traffic/agent/counters-feature.ts";
import { trafficFeature } from "../../traffic/agent/feature.ts";
import { computeTableInput } from "../../traffic/agent/table-input.ts";
import { type Case, ClientMonitor, type CountedPath, type Outcome } from "../clients.ts";
import { judgeCapture } from "../judge.ts";
import type { ClientFailure } from "../report.ts";
import { isLocalContainer, type PathPlan, planCapture } from "./client-paths.ts";
import { EgressLinks } from "./egress-links.ts";

/** Covers the first retransmission of a SYN, and the 3 seconds until the kernel gives up on a neighbor. */
const CAPTURE_MS = 3300;
const FINDINGS_CACHE_MS = 300;
/** The number of polls for each reading of the counters on a node without traffic. */
const IDLE_POLLS = 3;
const RELIST_MS = 5000;
const MAX_BTF_BYTES = 32 << 20;
/** Multicast, broadcast and link-local destinations. */
const NOT_ROUTED = /^(?:22[4-9]\.|2[3-5]\d\.|ff..:|fe80:)/;

export interface ClientScope {
  overlay(): AppliedOverlay | undefined;
  isCanary(address: string): boolean;
  /** True if the canary or the failure detector already reports the path to a node. */
  isUnreachable(node: string): boolean;
}

/** Finds the failures of real clients in the traffic counters and the kernel's drops, and captures their packets. */
export class ClientWatch {
  readonly #context: FeatureContext;
  readonly #scope: ClientScope;
  readonly #monitor: ClientMonitor;
  readonly #unsubscribe: Cancel;
  readonly #local = memoLast((overlay: AppliedOverlay) =>
    computeTableInput(this.#context.config, this.#context.kernel, overlay, "none"),
  );
  readonly #egress: EgressLinks;
  readonly #hasContainers: () => boolean;
  #drops: DropWatch | undefined;
  #namespaces = { inodes: new Set<number>(), at: Number.NEGATIVE_INFINITY };
  #lastRepair: object | undefined;
  #hasHadContainers = false;
  #isPolling = false;
  #isStopped = false;
  #polls = 0;

  constructor(context: FeatureContext, scope: ClientScope) {
    this.#context = context;
    this.#scope = scope;
    this.#monitor = new ClientMonitor(context.clock);
    this.#egress = new EgressLinks(context.kernel);
    this.#hasContainers = memoUntilChange(context.kernel, () =>
      context.kernel.links().some((link) => link.kind === "veth" && link.master !== undefined && !isCanaryLink(link)),
    );
    this.#unsubscribe = context.get(trafficFeature).feed.subscribeSamples(async (edges) => {
      const clients = edges.filter(({ client }) => !scope.isCanary(client));
      const reported = this.failures().length;
      if (clients.length > 0) await forEachSliced(clients, (edge) => this.#monitor.count(edge));
      this.#monitor.finishReading();
      if (this.failures().length < reported) this.#announceChange();
      await this.#recordEgress(clients);
    });
  }

  failures(): ClientFailure[] {
    return this.#monitor.failures();
  }

  get captures(): ClientMonitor["captures"] {
    return this.#monitor.captures;
  }

  /** An idle node reads the counters less often. Never rejects. */
  async poll(): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    try {
      const { rest } = this.#context.clock;
      if (this.#monitor.isBusy) rest?.stir();
      // At rest, the regular readings of the counters are as frequent as these polls.
      const isDue = this.#polls++ % IDLE_POLLS === 0 && rest?.isResting !== true;
      if (isDue && !this.#hasHadContainers) await this.#watchDropsIfNeeded();
      await this.#readDrops();
      // A success clears the drops of its path, so it is read last.
      if ((isDue && this.#hasHadContainers) || this.#monitor.isBusy)
        await this.#context.find(trafficCountersFeature)?.sample();
      void this.#monitor.examine((path) => this.#prepare(path));
    } catch (error) {
      this.#context.log.debug("clients not checked", { problem: messageOf(error) });
    } finally {
      this.#isPolling = false;
    }
  }

  /** Failures from before a repair of the virtual IPs say nothing about the repaired rules. */
  followRepairs(): void {
    const vips = VIP_STATE.read(this.#context.state)?.current();
    if (vips === undefined || vips.repairs[0] === this.#lastRepair) return;
    this.#lastRepair = vips.repairs[0];
    const addresses = new Set(Array.from(vips.rows(), ({ service }) => formatIp(service.ip)));
    this.#monitor.forget(({ destination }) => addresses.has(destination));
  }

  stop(): void {
    this.#isStopped = true;
    this.#unsubscribe();
    this.#drops?.close();
    this.#drops = undefined;
  }

  /** Never rejects. */
  async #recordEgress(paths: readonly CountedPath[]): Promise<void> {
    const overlays = this.#scope.overlay()?.cluster.overlays;
    if (overlays === undefined || paths.length === 0) return;
    try {
      const ranges = overlays.flatMap((overlay) =>
        ([4, 6] as const).flatMap((family) => overlayRange(overlay, family)?.subnet ?? []),
      );
      const answered = new Set<string>();
      await forEachSliced(paths, ({ accepted, destination, backend }) => {
        if (accepted === 0 || backend !== destination) return;
        const ip = parseIp(destination);
        if (!ranges.some((range) => contains(range, ip))) answered.add(destination);
      });
      this.#egress.record(answered);
    } catch (error) {
      this.#context.log.debug("routes not recorded", { problem: messageOf(error) });
    }
  }

  async #watchDropsIfNeeded(): Promise<void> {
    const { files, clock, log } = this.#context;
    if (!this.#hasContainers()) return;
    this.#hasHadContainers = true;
    try {
      const { KERNEL_BTF, parseDropLayout } = await import("../../../kernel/trace/drop-trace.ts");
      const { DropWatch } = await import("../../../kernel/trace/drop-watch.ts");
      const layout = await runSliced(parseDropLayout(files.read(KERNEL_BTF, MAX_BTF_BYTES)), clock);
      if (!this.#isStopped) this.#drops = new DropWatch(layout);
    } catch (error) {
      log.info("the canary cannot watch the kernel's drops", { problem: messageOf(error) });
    }
  }

  async #readDrops(): Promise<void> {
    const drops = this.#drops?.take().filter((drop) => this.#concernsContainer(drop)) ?? [];
    const isUnknown = drops.some(({ netns }) => !this.#namespaces.inodes.has(netns));
    if (isUnknown && this.#context.clock.monotonic() - this.#namespaces.at >= RELIST_MS) await this.#listNamespaces();
    for (const { netns, ...ends } of drops)
      if (this.#namespaces.inodes.has(netns)) this.#monitor.fail({ ...ends, backend: ends.destination }, "drop");
  }

  /** The kernel also reports the drops of unrelated namespaces, which can use the same addresses. */
  async #listNamespaces(): Promise<void> {
    const { kernel, clock } = this.#context;
    const { listAttachedContainers } = await import("../../evidence/agent/containers.ts");
    const containers = await runSliced(listAttachedContainers(kernel, []), clock);
    const host = kernel.netns();
    host.close();
    const inodes = new Set([host, ...containers].map(({ id }) => Number(id.split(":").at(-1))));
    this.#namespaces = { inodes, at: clock.monotonic() };
  }

  #concernsContainer({ client, destination }: DroppedPath): boolean {
    const overlay = this.#scope.overlay();
    if (overlay === undefined || NOT_ROUTED.test(destination) || NOT_ROUTED.test(client)) return false;
    if (this.#scope.isCanary(client) || this.#scope.isCanary(destination)) return false;
    return [client, destination].some((address) => isLocalContainer(this.#local(overlay), parseIp(address)));
  }

  #prepare(path: Case): (() => Promise<Outcome>) | undefined {
    const { config, state } = this.#context;
    const overlay = this.#scope.overlay();
    if (overlay === undefined || this.#isStopped) return undefined;
    const plan = planCapture(path, {
      cluster: overlay.cluster,
      self: overlay.node,
      local: this.#local(overlay),
      dns: DNS_STATE.read(state) === undefined ? [] : splitWords(config.dns_addresses).map(parseIp),
      vips: VIP_STATE.read(state)?.current()?.rows() ?? [],
    });
    if (plan === undefined || (plan.node !== undefined && this.#scope.isUnreachable(plan.node))) return undefined;
    return () => this.#capture(path, plan);
  }

  async #capture({ client, destination }: Case, { request, traits: planned, ...target }: PathPlan): Promise<Outcome> {
    const { clock, get } = this.#context;
    const wait = () => sleep(clock, CAPTURE_MS);
    const result = await get(evidenceFeature).captureFlow(request, wait);
    if (result.explanation.kind === "unseen") return "unseen";
    // An outside address looks like a local container once a bridge has taken its subnet.
    const mayBeOutside = planned.hasWorked && !planned.isVip && ["outside", "neighbor"].includes(planned.server);
    const explanation = await applyRouteChange(result, mayBeOutside ? this.#egress.get(destination) : undefined);
    const traits = explanation === result.explanation ? planned : ({ ...planned, server: "outside" } as const);
    const severity = judgeCapture({ ...result, explanation }, traits);
    if (severity === undefined) return "harmless";
    // The path may have recovered during the capture.
    await this.#context.find(trafficCountersFeature)?.sample();
    this.#announceChange();
    return { ...target, traits, client, severity, explanation };
  }

  #announceChange(): void {
    // The findings are cached for a moment.
    this.#context.clock.schedule(FINDINGS_CACHE_MS, () => this.#context.notifyStateChanged());
  }
}

async function applyRouteChange(result: CaptureResult, formerLink: string | undefined): Promise<Explanation> {
  if (formerLink === undefined) return result.explanation;
  const { explainRouteChange } = await import("../../evidence/other-routes.ts");
  return explainRouteChange(result, formerLink);
}
