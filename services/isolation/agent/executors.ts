import type { FeatureContext } from "../../../agent/feature.ts";
import { backendName } from "../../../l4lb/service.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { readBlockedServices } from "../../../overlay/blocked-services.ts";

const POLL_INTERVAL_MS = 1000;
const READ = "read the connections that isolation refused";

type Dependencies = Pick<FeatureContext, "kernel" | "clock" | "retries" | "notifyStateChanged">;

/** Notices that isolation refuses the connections of executors to the Mesos agent. */
export class ExecutorMonitor {
  readonly #dependencies: Dependencies;
  readonly #cancel: Cancel;
  #blockedMesosAgent: string | undefined;

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
    const { clock, retries } = dependencies;
    this.#cancel = startTimer(clock, "blocked-traffic", POLL_INTERVAL_MS, () =>
      retries.attempt(READ, () => this.#read()),
    );
  }

  get blockedMesosAgent(): string | undefined {
    return this.#blockedMesosAgent;
  }

  stop(): void {
    this.#cancel();
    this.#dependencies.retries.cancel(READ);
  }

  #read(): void {
    const [service] = readBlockedServices(this.#dependencies.kernel.nftables);
    const previous = this.#blockedMesosAgent;
    this.#blockedMesosAgent = service && backendName(service);
    if (this.#blockedMesosAgent !== previous) this.#dependencies.notifyStateChanged();
  }
}
