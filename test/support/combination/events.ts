import { MASQUERADE } from "../../../firewall/masquerade.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import { LEASE_END_MS } from "../overlay/flow-cache/flow-cache-lab.ts";
import { until } from "../wait.ts";
import {
  buildSettings,
  setEncryption,
  setIsolation,
  setPolicy,
  waitForFeatures,
  waitForRules,
  waitUntilHealthy,
} from "./cluster.ts";
import type { Combination, Step } from "./draw.ts";
import type { Flows } from "./flows.ts";
import {
  buildFirewallScript,
  buildQdiscScript,
  buildUplinkRestartScript,
  buildUserRuleScript,
} from "./host-scripts.ts";
import { hasNatAnchor, isRefusedByIsolation, suspendsMasquerading, suspendsRules } from "./model.ts";
import type { Places } from "./places.ts";
import { type NodeNumber, SWAPPED } from "./topology.ts";

export interface Scene {
  readonly lab: ClusterLab;
  readonly combination: Combination;
  readonly places: Places;
  readonly flows: Flows;
}

/** Applies an event, and returns when the manual promises that it has taken effect. */
export async function applyEvent(scene: Scene, { event, state }: Step): Promise<unknown> {
  const { lab, combination, places, flows } = scene;
  switch (event.type) {
    case "encryption":
      return setEncryption(lab, state.encryption);
    case "policy":
    case "edit policy":
      return setPolicy(lab, state.policy);
    case "isolation":
      await setIsolation(lab, state.isIsolated);
      // The command does not wait for the nodes. Each node has a flow that only its own rules can reset.
      return flows.waitForResets((path) => isRefusedByIsolation(path, state));
    case "replace container":
      return places.replace(event.name);
    case "swap addresses":
      return places.replace(...SWAPPED);
    case "reload firewall":
      return reloadFirewall(scene, event.node, { event, state });
    case "toggle user rule":
      await lab.shell(event.node, buildUserRuleScript(state.nodes[event.node].hasUserRule));
      // Edges end when the agent notices the rule, and a cached connection when its lease ends.
      await waitForFeatures(lab, state);
      return Bun.sleep(LEASE_END_MS);
    case "reload settings":
      return lab.reload(event.node, state.nodes[event.node].switches);
    case "switch data plane":
      await lab.restart(event.node, buildSettings(lab, event.node, state.nodes[event.node]));
      return waitUntilHealthy(lab, state);
    case "restart agent":
      await lab.restart(event.node);
      return waitUntilHealthy(lab, state);
    case "kill agent":
      await lab.signal(event.node, "SIGKILL");
      await checkWithoutAgent(scene, event.node);
      await lab.start(event.node);
      return waitUntilHealthy(lab, state);
    case "freeze agent":
      await lab.signal(event.node, "SIGSTOP");
      await checkWithoutAgent(scene, event.node).finally(() => lab.signal(event.node, "SIGCONT"));
      return waitUntilHealthy(lab, state);
    case "flush conntrack":
      return lab.onHost(event.node, "conntrack", "-F");
    case "restart uplink":
      return lab.shell(event.node, buildUplinkRestartScript(event.node, combination));
    case "add qdiscs":
      return lab.shell(event.node, buildQdiscScript(combination.uplink, state.encryption));
  }
}

/** Waits only for the rules that a refusal needs, so that new flows start while the other rules are still missing. */
async function reloadFirewall({ lab, combination }: Scene, node: NodeNumber, step: Step): Promise<void> {
  const masqueraded = countMasqueraded(lab, node);
  await lab.shell(node, buildFirewallScript(step.state.nodes[node].firewall));
  if (suspendsRules(step.event, step.state)) await waitForRules(lab, node, step.state);
  // Without the anchor, a connection that starts before masquerading returns is tracked too late, and may be reset.
  if (!hasNatAnchor(step.state, node) || combination.paths.some((path) => suspendsMasquerading(path, step)))
    await until(() => countMasqueraded(lab, node) >= masqueraded, `the masquerading of n${node}`);
}

function countMasqueraded(lab: ClusterLab, node: NodeNumber): number {
  const { nftables } = lab.host(node);
  return Object.values(MASQUERADE).flatMap(({ family, name }) => nftables.rawElements(family, name, "containers") ?? [])
    .length;
}

/** Checks the flows after the other node has reacted to the agent's absence. */
async function checkWithoutAgent({ lab, flows }: Scene, node: NodeNumber): Promise<void> {
  const isMissed = async () => (await lab.node(node === 1 ? 2 : 1)).cluster?.unreachable === 1;
  await until(isMissed, `n${node} to become unreachable`);
  await flows.check();
}
