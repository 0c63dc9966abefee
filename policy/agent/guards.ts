import type { GuardRequest } from "../../overlay/guard/request.ts";
import { DIRECTIONS, type Policy, type Selector } from "../model.ts";
import { POLICY_TABLE } from "../table/objects.ts";

/**
 * Returns the guards that the policies need, by the name of the request. An audit must not change which containers can
 * start or which addresses they can use, so it only makes the traffic within a bridge visible.
 */
export function listGuardRequests(
  policies: readonly Policy[],
  runDir: string,
): Record<string, GuardRequest | undefined> {
  const enforced = policies.filter(({ mode }) => mode === "enforce");
  const subjects = enforced.map(({ tasks }) => tasks);
  const peers = enforced
    .flatMap((policy) => DIRECTIONS.flatMap((direction) => policy[direction] ?? []))
    .flatMap((rule) => rule.peers ?? [])
    .flatMap((peer) => (peer.kind === "tasks" ? peer.selector : []));
  const all = policies.map(({ tasks }) => tasks);
  const identities = { table: POLICY_TABLE, pidFile: policyPidPath(runDir) };
  return {
    "policy filter": buildRequest(all, { bridgeNetfilter: true }),
    "policy gate": buildRequest(subjects, { table: POLICY_TABLE }),
    "policy binding": buildRequest([...subjects, ...peers], { bindAddresses: true, identities }),
  };
}

/** The guard covers the overlays on which one of the selectors can match. */
function buildRequest(selectors: readonly Selector[], guard: Omit<GuardRequest, "networks">): GuardRequest | undefined {
  if (selectors.length === 0) return undefined;
  if (selectors.some(({ network }) => network === undefined || network.negated)) return { networks: "all", ...guard };
  return { networks: [...new Set(selectors.flatMap(({ network }) => network?.values ?? []))].sort(), ...guard };
}

/** The file exists while the agent follows the containers with the policy table. */
export function policyPidPath(runDir: string): string {
  return `${runDir}/policy.pid`;
}
