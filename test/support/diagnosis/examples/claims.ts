import { FactView } from "../../../../facts/view.ts";
import { listRefusedClaims, readClaims } from "../../../../services/claims/api/claims.ts";
import { createBidReader } from "../../../../services/claims/bids.ts";
import { taskFact } from "../../cluster/facts.ts";
import { composeTask, type Labels } from "../../services/tasks.ts";

/** Starts the same service in two projects. */
function observe(labels: Labels) {
  const view = new FactView();
  view.followClaims({ readBids: createBidReader(false) });
  for (const project of ["shop", "staging"])
    view.apply([{ type: "put", fact: taskFact("n1", composeTask(project, "web", labels)) }]);
  return [{ refusedClaims: listRefusedClaims(readClaims(view, 0)) }];
}

export const CLAIM_EXAMPLES = {
  "claim-refused": observe({ HAPROXY_0_VHOST: "shop.example.com" }),
  "name-taken": observe({ VIP_0: "/api:80" }),
};
