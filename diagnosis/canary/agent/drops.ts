import type { FeatureContext } from "../../../agent/feature.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import { findProjectBroadcast } from "../../../cluster/networks/ranges.ts";
import { findOverlayContaining } from "../../../cluster/networks/subnet.ts";
import { isAgentPort } from "../../../firewall/agent-ports.ts";
import { currentLinks } from "../../../kernel/listings.ts";
import type { DroppedPath, DropWatch } from "../../../kernel/trace/drop-watch.ts";
import { contains, equalIp, parseIp, sameIp } from "../../../lib/address.ts";
import { memoLast, memoUntilChange } from "../../../lib/collections/memo.ts";
import { messageOf } from "../../../lib/error.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import { TRAFFIC_SINK } from "../../../overlay/agent/inputs.ts";
import { trafficFeature } from "../../traffic/agent/feature.ts";
import { computeTableInput } from "../../traffic/agent/table-input.ts";

/** Multicast, broadcast and link-local destinations. */
const NOT_ROUTED = /^(?:22[4-9]\.|2[3-5]\d\.|ff..:|fe80:)/;

/**
 * Passes the paths on which the kernel drops containers' packets to the traffic feed. The counters miss untracked DNS,
 * packets that are lost before the forward hook or inside a container, and replies that are lost after it.
 */
export class ContainerDrops {
  readonly #context: FeatureContext;
  readonly #hasContainers: () => boolean;
  readonly #local = memoLast((overlay: AppliedOverlay) =>
    computeTableInput(this.#context.config, this.#context.kernel, overlay, "none"),
  );
  /** Null if the kernel cannot report drops, or after `stop`. */
  #watch: DropWatch | null | undefined;
  #namespaces: ReadonlySet<number> = new Set();
  #isPolling = false;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.#hasContainers = memoUntilChange(context.kernel, () =>
      currentLinks(context.kernel).some(
        (link) => link.kind === "veth" && link.master !== undefined && !isAgentPort(link),
      ),
    );
  }

  /** Never rejects. */
  async poll(overlay: AppliedOverlay): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    const { clock, log, get } = this.#context;
    try {
      if (this.#watch === undefined && this.#hasContainers()) await this.#open();
      const drops = this.#watch?.take().filter((drop) => this.#concernsContainer(overlay, drop)) ?? [];
      if (drops.some(({ netns }) => !this.#namespaces.has(netns))) await this.#listNamespaces();
      const own = drops.flatMap(({ netns, ...path }) =>
        this.#namespaces.has(netns) ? { ...path, isRemote: !this.#isLocal(overlay, path.client) } : [],
      );
      if (own.length > 0) clock.rest?.stir();
      get(trafficFeature).feed.failures.addDrops(own, clock.now());
    } catch (error) {
      const problem = messageOf(error);
      if (this.#watch === undefined) log.info("the canary cannot watch the kernel's drops", { problem });
      else log.debug("clients not checked", { problem });
      this.#watch ??= null;
    } finally {
      this.#isPolling = false;
    }
  }

  stop(): void {
    this.#watch?.close();
    this.#watch = null;
  }

  async #open(): Promise<void> {
    const { files, clock } = this.#context;
    const { KERNEL_BTF, MAX_BTF_BYTES } = await import("../../../kernel/bpf/btf.ts");
    const { parseDropLayout } = await import("../../../kernel/trace/drop-trace.ts");
    const { DropWatch } = await import("../../../kernel/trace/drop-watch.ts");
    const layout = await runSliced(parseDropLayout(files.read(KERNEL_BTF, MAX_BTF_BYTES)), clock);
    if (this.#watch === undefined) this.#watch = new DropWatch(layout);
  }

  /** The kernel also reports the drops of unrelated namespaces, which can use the same addresses. */
  async #listNamespaces(): Promise<void> {
    const { kernel, clock } = this.#context;
    const { listAttachedContainers } = await import("../../evidence/agent/containers.ts");
    const containers = await runSliced(listAttachedContainers(kernel, []), clock);
    using host = kernel.netns();
    this.#namespaces = new Set([host, ...containers].map(({ id }) => Number(id.split(":").at(-1))));
  }

  /** A remote client's own node counts its TCP attempts, but it cannot tell whether a datagram arrives. */
  #concernsContainer(overlay: AppliedOverlay, { protocol, client, destination }: DroppedPath): boolean {
    const { probeAddresses } = TRAFFIC_SINK.get(this.#context.state);
    if ([client, destination].some((each) => NOT_ROUTED.test(each) || probeAddresses.has(each))) return false;
    // Each host and container without a listener drops its copy of a broadcast.
    const network = findOverlayContaining(overlay.cluster.overlays, parseIp(destination));
    if (sameIp(network && findProjectBroadcast(network), parseIp(destination))) return false;
    if (this.#isLocal(overlay, client)) return true;
    const isInCluster = findOverlayContaining(overlay.cluster.overlays, parseIp(client)) !== undefined;
    return protocol === "udp" && isInCluster && this.#isLocal(overlay, destination);
  }

  #isLocal(overlay: AppliedOverlay, address: string): boolean {
    const [{ containers, host }, ip] = [this.#local(overlay), parseIp(address)];
    return containers.some((prefix) => contains(prefix, ip)) && !host.some((own) => equalIp(own, ip));
  }
}
