import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import { openNatAnchor } from "../../../kernel/packet-path/nat-anchor.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { messageOf, tryOr } from "../../../lib/error.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import { usesNat } from "./nat-use.ts";

const POLL_INTERVAL_MS = 500;
const OPERATION = "keep connections open through firewall reloads";
/** A client that has closed its sending side loses the reply after this many seconds of silence. */
const HALF_CLOSED = { path: "net/netfilter/nf_conntrack_tcp_timeout_close_wait", kernelDefault: "60", value: "3600" };

type Dependencies = Pick<FeatureContext, "config" | "kernel" | "clock" | "log" | "retries" | "state">;

/** Does nothing until dcos-net uses NAT, so that it is never the first to enable connection tracking. */
export class TrackingKeeper implements RunningFeature {
  readonly #dependencies: Dependencies;
  #usesNat = false;
  #releaseAnchor: Cancel | undefined;

  constructor(dependencies: Dependencies) {
    const { kernel, clock } = dependencies;
    this.#dependencies = dependencies;
    const usesNatAt = memoLast((_generation: number) => usesNat(dependencies));
    const stopWaiting = startTimer(clock, "nat-use", [POLL_INTERVAL_MS, REST_MS], () => {
      // This is never reset, because the rules are also missing during a firewall reload.
      this.#usesNat = tryOr(() => usesNatAt(kernel.nftables.generation()), false);
      if (!this.#usesNat) return;
      this.#syncAnchor();
      this.#keepHalfClosedConnections();
      stopWaiting();
    });
  }

  reload(): void {
    this.#syncAnchor();
  }

  stop(): void {
    this.#dependencies.retries.cancel(OPERATION);
    this.#removeAnchor();
  }

  #syncAnchor(): void {
    const { config, kernel, retries } = this.#dependencies;
    void retries.attempt(OPERATION, () => {
      if (this.#usesNat && config.protect_tables === "on") this.#releaseAnchor ??= openNatAnchor(kernel);
      else this.#removeAnchor();
    });
  }

  #removeAnchor(): void {
    this.#releaseAnchor?.();
    this.#releaseAnchor = undefined;
  }

  /** Any value other than the default is the operator's choice. */
  #keepHalfClosedConnections(): void {
    const { kernel, log } = this.#dependencies;
    const { path, kernelDefault, value } = HALF_CLOSED;
    try {
      if (kernel.sysctl(path) !== kernelDefault) return;
      kernel.setSysctl(path, value);
      log.info("sysctl changed", { path, from: kernelDefault, to: value });
    } catch (error) {
      log.warn("cannot extend the tracking of half-closed connections", { problem: messageOf(error) });
    }
  }
}
