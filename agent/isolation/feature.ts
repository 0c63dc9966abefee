import { clusterFeature } from "../cluster/feature.ts";
import type { Feature, RunningFeature } from "../feature.ts";
import { IsolationServices } from "./services.ts";

interface RunningIsolation extends RunningFeature {
  readonly services: IsolationServices;
}

/** Connects the tasks and the virtual IPs to the isolation table. The overlay feature owns the table. */
export const isolationFeature: Feature<RunningIsolation> = {
  name: "isolation",
  async start({ config, kernel, get }) {
    const { source } = get(clusterFeature);
    const services = new IsolationServices({
      nftables: kernel.nftables,
      view: source.facts.view,
      isComplete: () => source.isSettled,
      hasVips: config.l4lb !== "off",
    });
    return { services, stateChanged: () => services.settle(), stop: () => services.stop() };
  },
};
