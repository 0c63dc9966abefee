import * as v from "valibot";
import { requireNotServing } from "../../cluster/serving.ts";
import { describeLiveRemoval } from "../../cluster/trust/commands.ts";
import { NetError } from "../../lib/error.ts";
import { strictObject } from "../../lib/formats/schema.ts";
import { validateBody } from "./body.ts";
import type { Route } from "./route.ts";
import { getJson, post } from "./route-builders.ts";
import type { ApiState, TrustOperations } from "./state.ts";

const nodeId = v.pipe(v.string(), v.nonEmpty(), v.maxLength(256));
const rotateRequest = strictObject({});
const removeRequest = strictObject({ node: nodeId, force: v.optional(v.boolean(), false) });
const trustRequest = strictObject({
  node: nodeId,
  publicKey: v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/, "expected 64 hexadecimal digits")),
});

/** Routes for cluster secrets and node identities. Each responds with the current report. */
export function secretRoutes(state: ApiState): Route[] {
  const change = (path: string, apply: (body: unknown) => Promise<void>): Route =>
    post(path, async (body) => {
      await apply(body);
      return requireTrust(state).report();
    });
  return [
    getJson("/v1/secrets", () => requireTrust(state).report()),
    change("/v1/secrets/rotate", (body) => {
      validateBody(rotateRequest, body, "rotate the cluster secret", "{}");
      return requireTrust(state).rotate();
    }),
    change("/v1/nodes/remove", (body) => removeNode(state, body)),
    change("/v1/nodes/trust", (body) => {
      const { node, publicKey } = validateBody(trustRequest, body, "trust a key", '{"node": "ID", "publicKey": "KEY"}');
      return requireTrust(state).trust(node, publicKey);
    }),
  ];
}

async function removeNode(state: ApiState, body: unknown): Promise<void> {
  const { node, force } = validateBody(removeRequest, body, "remove a node", '{"node": "ID", "force": false}');
  const trust = requireTrust(state);
  // The removal itself rejects this node and unknown nodes, and a repeated removal releases nothing more.
  const isNew = trust.report().nodes.some(({ id, identity }) => id === node && identity !== "removed");
  if (!force && isNew && node !== state.self.id) {
    const remedy = (): string => describeLiveRemoval(node);
    await requireNotServing(state.serving(), [node], { tried: `remove node ${node}`, remedy });
    await state.openChange({ tried: `remove node ${node}`, force }).admit();
  }
  await trust.remove(node);
}

function requireTrust({ trust }: ApiState): TrustOperations {
  if (trust !== undefined) return trust;
  throw new NetError("not-found", {
    tried: "manage cluster secrets and node identities",
    reason: "a static cluster has neither",
    remedy: "to remove a node, edit the nodes file",
  });
}
