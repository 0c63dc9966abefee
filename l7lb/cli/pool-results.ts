import type { NodeResult } from "../api/pool-status.ts";

const OUTCOMES: Readonly<Record<NodeResult["state"], string>> = {
  applied: "applied",
  pending: "not applied yet",
  rejected: "rejected (retried automatically)",
  unknown: "result unknown",
};

/** Returns true if the node has reported that it does not serve the whole definition. */
export function isFailing({ state, failure, problems }: NodeResult): boolean {
  if (state === "unknown") return false;
  return state !== "applied" || failure !== undefined || problems.some(({ isNote }) => !isNote);
}

/** Returns true if the node is failing, or if one of its backends cannot serve requests. */
export function isUnhealthy(result: NodeResult): boolean {
  return isFailing(result) || (result.outages ?? []).length > 0;
}

/** Formats each distinct result once, with the nodes that reported it. */
export function formatNodeResults(results: readonly NodeResult[]): string[] {
  const described = results.map((result) => ({ node: result.node, lines: describeResult(result) }));
  return [...Map.groupBy(described, ({ lines }) => lines.join("\n")).values()].flatMap((group) => {
    const [outcome, ...details] = group[0]?.lines ?? [];
    return [`${outcome} on ${group.map(({ node }) => node).join(", ")}`, ...details];
  });
}

function describeResult(result: NodeResult): string[] {
  const { state, failure, problems, outages = [] } = result;
  return [
    state === "applied" && isFailing(result) ? "applied in part" : OUTCOMES[state],
    ...(failure === undefined ? [] : [`! ${failure}`]),
    ...problems.flatMap(({ object, at, problem, remedy, isNote }) =>
      isNote ? [] : `! ${object}${at ? `, ${at}` : ""}: ${problem}; ${remedy}`,
    ),
    ...outages.map(({ backend, cause }) => `! backend ${backend}: ${cause}`),
  ];
}
