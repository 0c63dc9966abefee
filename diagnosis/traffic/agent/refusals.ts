import type { Refusal, Refusals } from "../../../agent/contracts/refusals.ts";
import { edgeKey } from "../edge.ts";
import type { FailingPath, Suspect } from "../failures.ts";
import { isVisitor } from "../table.ts";
import { portKey, type Target } from "./targets.ts";

const MAX_CANDIDATES = 32;

/** Marks the suspects that a policy refuses, and returns their policies by {@link edgeKey}. */
export function* markRefusals(
  suspects: readonly (Suspect & Target)[],
  refusals: Refusals | undefined,
): Generator<void, Map<string, readonly string[]>> {
  const policies = new Map<string, readonly string[]>();
  for (const suspect of suspects) {
    const refusal = refusals && findRefusal(suspect, refusals);
    suspect.setRefusal(refusal);
    if (refusal !== undefined) policies.set(edgeKey(suspect), refusal.policies);
    yield;
  }
  return policies;
}

function findRefusal(suspect: Suspect & Target, refusals: Refusals): Refusal | undefined {
  const { destination, backend, protocol, vip, targetPort, candidates } = suspect;
  const client = isVisitor(suspect.client) ? undefined : suspect.client;
  const isHostPort = vip === undefined && backend !== destination;
  // Policies judge the backend, but restore the virtual IP in a TCP packet before they reset and drop it.
  return (candidates ?? new Map([[backend, targetPort]]))
    .entries()
    .take(MAX_CANDIDATES)
    .map(([server, port]) => refusals.find({ client, server, port, protocol, isHostPort }))
    .find((refusal) => refusal !== undefined);
}

/** A refused packet can be dropped after its translation, so a virtual IP's path reappears with the backend's port. */
export function omitRepeatedDrops(
  paths: readonly FailingPath[],
  suspects: readonly (Suspect & Target)[],
): FailingPath[] {
  const translated = new Set(
    suspects.flatMap(({ vip, candidates, client, targetKey }) =>
      vip === undefined || candidates ? [] : `${client} ${targetKey}`,
    ),
  );
  return paths.filter(
    ({ attempts, client, destination, protocol, port }) =>
      attempts > 0 || !translated.has(`${client} ${portKey(destination, protocol, port)}`),
  );
}
