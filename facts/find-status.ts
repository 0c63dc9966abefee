import type { StatusBody, StatusFact } from "./fact.ts";

/** Returns an overlay's status on a node, with the cause of a failure in `error`. */
export function findStatus(
  table: Pick<ReadonlyMap<string, StatusFact>, "get">,
  node: string,
  overlay: string,
): StatusBody | undefined {
  const body = table.get(`${node}/${overlay}`)?.body;
  const error = body?.errorOverlay && table.get(`${node}/${body.errorOverlay}`)?.body.error;
  return body !== undefined && error !== undefined ? { ...body, error } : body;
}
