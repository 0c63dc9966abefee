import type { FeatureContext } from "../../../agent/feature.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { messageOf } from "../../../lib/error.ts";
import { every, WAKE_UP_MS } from "../../../lib/every.ts";
import { FlushMarker } from "./marker.ts";
import { READ_DIRECTIONS } from "./rpc.ts";

const REPAIRS = 2;
/** By this time, the flow cache and the other flushed nodes have noticed the flush. */
const REPAIR_GAP_MS = 3000;
const OPERATION = "restore the direction of UDP flows";

/**
 * Notices conntrack flushes and repairs the containers' UDP entries. It runs without policies too: a reversed flow can
 * still be open when the first policy arrives, and by then it looks like the correct flows that have started since.
 */
export class FlushWatch {
  readonly #context: FeatureContext;
  readonly #source: ClusterSource;
  readonly #marker: FlushMarker;
  #count = 0;
  #repairsLeft = 0;
  #dueAt = 0;
  #running: Promise<void> | undefined;

  constructor(context: FeatureContext, source: ClusterSource) {
    const { kernel, files, config, clock } = context;
    this.#context = context;
    this.#source = source;
    this.#marker = new FlushMarker(kernel, files, config.run_dir);
    // Only a node with policies needs conntrack's netlink interface, and its reconciler reports the failure.
    const poll = (): void => void this.settle().catch(() => {});
    context.own(
      every(clock, [config.kernel_poll_ms, 2 * WAKE_UP_MS], poll),
      source.rpc.handle(READ_DIRECTIONS, async ({ packets }) => {
        const directions = await (await import("./repair.ts")).answer(context, packets);
        this.#detect();
        return { directions, isIntact: this.#repairsLeft === 0 };
      }),
    );
    poll();
  }

  /** The number of flushes that this agent has noticed. */
  get count(): number {
    return this.#count;
  }

  /** Checks for a flush, and waits for any repair that is due. Rejects only if the check fails. */
  async settle(): Promise<void> {
    if (this.#running !== undefined) await this.#running;
    this.#detect();
    if (this.#repairsLeft > 0 && this.#context.clock.monotonic() >= this.#dueAt)
      this.#running ??= this.#repair().finally(() => {
        this.#running = undefined;
      });
    await this.#running;
  }

  async stop(): Promise<void> {
    await this.#running;
    this.#marker.close();
  }

  #detect(): void {
    if (!this.#marker.takeFlush()) return;
    this.#context.log.info("conntrack flush detected");
    this.#count++;
    this.#repairsLeft = REPAIRS;
    this.#dueAt = 0;
  }

  async #repair(): Promise<void> {
    const [{ clock, retries }, cluster, count] = [this.#context, this.#source.current()?.cluster, this.#count];
    if (cluster === undefined) return;
    try {
      await (await import("./repair.ts")).repair(this.#context, this.#source, cluster);
      retries.note(OPERATION, undefined);
      if (count !== this.#count) return;
      this.#repairsLeft--;
    } catch (error) {
      retries.note(OPERATION, messageOf(error), "a policy change may not end them");
    }
    this.#dueAt = clock.monotonic() + REPAIR_GAP_MS;
  }
}
