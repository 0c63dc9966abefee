import { listIgnoredFields, validateBody } from "../../agent/http/body.ts";
import { readQuery } from "../../agent/http/query.ts";
import type { Route } from "../../agent/http/route.ts";
import { coalesceRequests, get, ok, post } from "../../agent/http/route-builders.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { NetError } from "../../lib/error.ts";
import { POLICY_STATE, type PolicyOperations, type PolicyRequest, policyRequest } from "../api/policies.ts";

const EXAMPLE = '{"apply": [{"name": "db", "tasks": {"name": "db"}, "ingress": []}]} or {"remove": ["db"]}';

export function policyRoutes(state: ApiState): Route[] {
  const read = (answer: (policies: PolicyOperations) => object | Promise<object>): Route["answer"] =>
    coalesceRequests(async (query) => {
      readQuery(query, []);
      return ok(await answer(await POLICY_STATE.get(state).load()));
    });
  return [
    get(
      "/v1/policies",
      read((policies) => policies.list()),
    ),
    post("/v1/policies", async (body) => {
      const request = readPolicyRequest(body);
      return (await POLICY_STATE.get(state).load()).change(request);
    }),
    get("/v1/policy/check", async ({ query }) => {
      const { from, to, port } = readQuery(query, ["from", "to", "port"]);
      if (!from || !to || !port) {
        throw new NetError("invalid", { tried: "check the connection", reason: "from, to and port are required" });
      }
      return ok(await (await POLICY_STATE.get(state).load()).check({ from, to, port }));
    }),
    get(
      "/v1/policy/nodes",
      read((policies) => policies.enforcement()),
    ),
    get(
      "/v1/policy/tests",
      read((policies) => policies.review()),
    ),
  ];
}

/** If the policies are in an ignored field instead of `apply`, pruning would remove every policy. */
function readPolicyRequest(body: unknown): PolicyRequest {
  const tried = "change the policies";
  const request = validateBody(policyRequest, body, tried, EXAMPLE);
  const [ignored] = listIgnoredFields(body);
  if (ignored === undefined || !request.prune || request.apply.length > 0) return request;
  const remedy = "put the policies in apply, or omit the field to remove all policies";
  throw new NetError("invalid", { tried, reason: `${ignored}: unknown field (did you mean apply?)`, remedy });
}
