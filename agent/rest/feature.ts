import { profileOf } from "../../lib/dcos/profile.ts";
import { tryOr } from "../../lib/error.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { clusterFeature } from "../cluster/feature.ts";
import type { Feature } from "../feature.ts";
import { WAKE_SIGNAL } from "../status/wake.ts";

const POLL_MS = 1000;

/** Lets the agent rest while nothing changes, and wakes it when something does. */
export const restFeature: Feature = {
  name: "rest",
  needs: [clusterFeature],
  async start({ clock, kernel, config, retries, get, own }) {
    const { rest } = clock;
    // Other programs manage most of a DC/OS host's network, and iptables sends no notifications.
    if (rest === undefined || !profileOf(config).nftables) return {};
    const readGeneration = (): number | undefined => tryOr(() => kernel.nftables.generation(), undefined);
    process.on(WAKE_SIGNAL, rest.stir);
    own(
      () => void process.off(WAKE_SIGNAL, rest.stir),
      rest.stir,
      rest.watch(() => kernel.notifications().all),
      rest.watch(readGeneration),
      get(clusterFeature).source.facts.view.subscribe(rest.stir),
    );
    const poll = (): void => (retries.list().length > 0 ? rest.stir() : rest.poll());
    return {
      ready: () => void startTimer(clock, "activity", POLL_MS, poll),
      stateChanged: rest.stir,
    };
  },
};
