import type { ClusterLab } from "../lab/cluster.ts";
import {
  configureHosts,
  resetFeatures,
  setEncryption,
  setIsolation,
  setPolicy,
  waitForDirectRouting,
  waitForFeatures,
  waitUntilHealthy,
} from "./cluster.ts";
import type { Combination, State, Step } from "./draw.ts";
import { applyEvent, type Scene } from "./events.ts";
import { Flows } from "./flows.ts";
import { isAllowed, mayEnd, suspendsMasquerading, suspendsRules, usesSwapped } from "./model.ts";
import { Places } from "./places.ts";

/**
 * The pauses between two messages of a flow, in seconds. Only flows with 8 packets per second get leases. At that rate,
 * WireGuard can starve the agents on a busy machine, so encrypted flows are slower, and use only edges.
 */
const GAPS = { plaintext: 0.06, encrypted: 0.2, duringEvents: 0.5 };

/** Runs one combination, and leaves the lab ready for the next one unless it fails. `note` receives the progress. */
export async function runCombination(
  lab: ClusterLab,
  combination: Combination,
  note: (text: string) => void,
): Promise<void> {
  const places = new Places(lab, combination);
  const scene = { lab, combination, places, flows: new Flows(places) };
  let state = combination.initial;
  try {
    note("set up");
    await setUp(scene);
    note("open the flows");
    await checkState(scene, state);
    await scene.flows.checkCapture();
    for (const [index, step] of combination.steps.entries()) {
      note(`event ${index + 1}: ${Object.values(step.event).join(" ")}`);
      await runStep(scene, state, step);
      state = step.state;
    }
    note("wait until the nodes are healthy");
    await waitUntilHealthy(lab, state);
    await scene.flows.check();
  } finally {
    await places.stopPeers();
  }
  note("clean up");
  await places.removeContainers();
  await resetFeatures(lab, state);
}

async function setUp({ lab, combination, places }: Scene): Promise<void> {
  const { encryption, isIsolated, policy } = combination.initial;
  await configureHosts(lab, combination);
  if (encryption !== "off") await setEncryption(lab, encryption);
  if (!isIsolated) await setIsolation(lab, false);
  await places.start();
  if (policy !== "none") await setPolicy(lab, policy);
  await waitForDirectRouting(lab, combination.initial);
}

async function runStep(scene: Scene, before: State, step: Step): Promise<void> {
  const { flows } = scene;
  const { event, state } = step;
  if (state.encryption !== "required") flows.allowPlaintext();
  flows.close((path, wasAllowed) => !wasAllowed && (isAllowed(path, state) || suspendsRules(event, state)));
  flows.close((path) => suspendsMasquerading(path, step));
  flows.close((path, wasAllowed) => wasAllowed && mayEnd(path, before, step));
  // A replaced container's own attempts end with it, but the forbidden attempts to its address continue.
  if (event.type === "replace container") flows.close(({ from }) => from === event.name);
  // A forbidden attempt to an address would reach a task with other rights.
  if (event.type === "swap addresses") flows.close(usesSwapped);
  await applyEvent(scene, step);
  await flows.forbid((path) => !isAllowed(path, state));
  await checkState(scene, state);
}

async function checkState({ lab, combination, places, flows }: Scene, state: State): Promise<void> {
  places.pace(state.encryption === "off" ? GAPS.plaintext : GAPS.encrypted);
  if (state.encryption === "required") await flows.requireEncryption();
  await flows.openAndCheck(combination.paths, (path) => isAllowed(path, state));
  await waitForFeatures(lab, state);
  await flows.check();
  places.pace(GAPS.duringEvents);
}
