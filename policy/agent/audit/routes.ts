import { privateDataError } from "../../../agent/http/access.ts";
import { withPrivateLabels } from "../../../agent/http/private-labels.ts";
import { readChoice, readNumber, readQuery } from "../../../agent/http/query.ts";
import type { Route } from "../../../agent/http/route.ts";
import { coalesceRequests, get, ok } from "../../../agent/http/route-builders.ts";
import type { ApiState } from "../../../agent/http/state.ts";
import { NetError } from "../../../lib/error.ts";
import { POLICY_STATE } from "../../api/policies.ts";
import { resolveTask } from "../../denials/denial.ts";

const PORT = /^(?:(?:tcp|udp|sctp)(?:\/[1-9]\d{0,4})?|[1-9]\d{0,4}|icmp)$/;

export function auditRoutes(state: ApiState): Route[] {
  const load = async () => (await POLICY_STATE.get(state).load()).audit;
  const suggest = coalesceRequests(async (query) => {
    const { policy, since, mode } = readQuery(query, ["policy", "since", "mode"]);
    const enforce = readChoice("mode", mode, ["audit", "enforce"]) === "enforce";
    if (enforce && policy !== undefined)
      throw invalidQuery("the mode enforce ends the audit of all policies, so it cannot be limited to one");
    return ok(await (await load()).suggest({ policy, ...readAge(since) }, enforce));
  });
  return [
    get(
      "/v1/policy/denials",
      withPrivateLabels(
        coalesceRequests(async (query) => {
          const { outcome, since, limit, port, ...names } = readQuery(query, [
            "outcome",
            "policy",
            "task",
            "port",
            "since",
            "limit",
          ]);
          if (port !== undefined && !PORT.test(port))
            throw invalidQuery(`${JSON.stringify(port.slice(0, 60))} is not a port such as tcp/80, tcp, 80 or icmp`);
          const filter = {
            ...names,
            port,
            outcome: readChoice("outcome", outcome, ["refused", "audited"]),
            ...readAge(since),
          };
          const maxEntries = readNumber("limit", limit, { min: 1, max: 10_000, fallback: 100 });
          return ok(await (await load()).listDenials(resolveTask(state.facts().inventory, filter), maxEntries));
        }),
      ),
    ),
    get("/v1/policy/suggestions", (request) => {
      if (request.caller.hasWriteAccess()) return suggest(request);
      throw privateDataError("suggest policies", "their selectors can contain label values");
    }),
  ];
}

function readAge(seconds: string | undefined): { readonly maxAgeMs?: number } {
  if (seconds === undefined) return {};
  return { maxAgeMs: 1000 * readNumber("since", seconds, { min: 1, max: 30 * 86_400, fallback: 0 }) };
}

function invalidQuery(reason: string): NetError {
  return new NetError("invalid", { tried: "read the query", reason });
}
