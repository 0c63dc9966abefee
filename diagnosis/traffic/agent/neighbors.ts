import type { FeatureContext } from "../../../agent/feature.ts";
import { TimedSetReader } from "../../../kernel/nft/timed-set.ts";
import { messageOf } from "../../../lib/error.ts";
import { BRIDGE_COUNTERS } from "../bridge-table.ts";
import { TrafficCounters } from "../counters.ts";
import { type EdgeTraffic, edgeKey } from "../edge.ts";
import { type TableInput, TRAFFIC_TABLE } from "../table.ts";

const NO_CHECKPOINT = { load: async () => undefined, save: async () => {} };

/** Counts the connections between containers on one bridge. A kernel without the bridge family omits them. */
export class NeighborCounters {
  readonly #context: Pick<FeatureContext, "kernel" | "log">;
  readonly #sets = new TimedSetReader("bridge", TRAFFIC_TABLE);
  readonly #counters: TrafficCounters;
  /** Failed transactions are slow, so each input gets one attempt. */
  #rejected: TableInput | undefined;

  constructor(context: Pick<FeatureContext, "kernel" | "clock" | "log">) {
    const { kernel, clock } = context;
    this.#context = context;
    const options = { nftables: kernel.nftables, sets: this.#sets, file: NO_CHECKPOINT, clock };
    this.#counters = new TrafficCounters(options, BRIDGE_COUNTERS);
  }

  async reconcile(input: TableInput): Promise<void> {
    if (input === this.#rejected) return;
    try {
      await this.#counters.reconcile(input);
    } catch (error) {
      if (this.#rejected === undefined)
        this.#context.log.info("connections within a bridge are not counted", { problem: messageOf(error) });
      this.#rejected = input;
    }
  }

  /** Returns the edges that the IP hooks have not seen. */
  async read(counted: readonly EdgeTraffic[]): Promise<EdgeTraffic[]> {
    const edges = (await this.#counters.read())?.edges ?? [];
    if (edges.length === 0) return [];
    const { kernel } = this.#context;
    const [has4, has6] = ["iptables", "ip6tables"].map(
      (name) => kernel.sysctl(`net/bridge/bridge-nf-call-${name}`) === "1",
    );
    // A single bridge can also have bridge netfilter, and the bridge sees a translated connection's backend.
    const seen = new Set(counted.map((edge) => edgeKey({ ...edge, destination: edge.backend })));
    return edges.filter((edge) => !(edge.client.includes(":") ? has6 : has4) && !seen.has(edgeKey(edge)));
  }

  close(): Promise<void> {
    return this.#sets.close();
  }
}
