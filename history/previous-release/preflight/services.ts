import { FactView } from "../../../facts/view.ts";
import { isSameOwner } from "../../../inventory/claims/claim.ts";
import { formatClaim } from "../../../inventory/claims/explain.ts";
import type { RegisteredTask } from "../../../inventory/task.ts";
import { formatService } from "../../../inventory/workload.ts";
import { applicationOf } from "../../../l7lb/marathon-lb/application.ts";
import { listL7Bids } from "../../../l7lb/marathon-lb/bids.ts";
import { findVersion, resolveBalancedApplication } from "../../../l7lb/marathon-lb/unit.ts";
import { memoWeak } from "../../../lib/collections/memo.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { formatList } from "../../../lib/log.ts";
import { type Binding, Bindings } from "../../../lib/net/bindings.ts";
import { createBidReader } from "../../../services/claims/bids.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";

// The previous release balanced the tasks that had one name and framework, and let every group's claim take effect.

export const SERVICE_CHECKS: readonly UpgradeCheck[] = [
  {
    name: "services that claim another group's hostname, port or name",
    change: "a claim belongs to one group, and the others get no traffic for it",
    stopsService: true,
    remedy: "change the labels, or choose the owners with `dcos-net binding add` when the load balancers are upgraded",
    async find(context) {
      const refused = (await loadView(context)).ownership.listRefused();
      const lines = refused.flatMap(({ claim, claimant, refusal: { owner } }) =>
        owner ? `${formatService(claimant)} loses the ${formatClaim(claim)} to ${formatService(owner)}` : [],
      );
      return lines.sort();
    },
  },
  {
    name: "layer 7 services",
    change: "the replicas of a service share its requests, and other containers with the same name do not",
    stopsService: false,
    remedy: "check that every replica can serve requests",
    async find(context) {
      const tasks = await listBalanced(context);
      const lines = [...listMerged(tasks), ...listSeparated(tasks), ...listUncovered(tasks, await loadView(context))];
      return [...new Set(lines)].sort();
    },
  },
];

/** Decides the claims as the new agent will. */
const loadView = memoWeak(async (context: UpgradeContext): Promise<FactView> => {
  const view = new FactView();
  view.apply((await context.view()).workloads.values().map((fact) => ({ type: "put", fact })));
  view.setBindings(new Bindings(((await context.query("/v1/bindings")) ?? []) as Binding[]));
  view.followClaims({ readBids: createBidReader(profileOf(context.config).matchesDaemon) });
  return view;
});

async function listBalanced(context: UpgradeContext): Promise<RegisteredTask[]> {
  const { registrations } = (await context.view()).inventory;
  return [...registrations.values()].filter(({ body }) => body.l7 !== undefined && body.state === "running");
}

function findOldBackend({ body }: RegisteredTask): string {
  return `${body.framework.name} ${body.l7?.values["HAPROXY_DEPLOYMENT_GROUP"] ?? applicationOf(body).id}`;
}

function findNewBackend(task: RegisteredTask): string {
  const { name, isMesos } = resolveBalancedApplication(task);
  return isMesos ? findOldBackend(task) : `${name}\n${findVersion(task)}`;
}

function listMerged(tasks: readonly RegisteredTask[]): string[] {
  return [...Map.groupBy(tasks, findNewBackend).values()].flatMap(([first, ...others]) =>
    first !== undefined && others.some((task) => findOldBackend(task) !== findOldBackend(first))
      ? `${formatService(first)} is balanced across ${1 + others.length} replicas`
      : [],
  );
}

function listSeparated(tasks: readonly RegisteredTask[]): string[] {
  return [...Map.groupBy(tasks, findOldBackend).values()].flatMap((members) => {
    if (new Set(members.map(findNewBackend)).size < 2) return [];
    const names = [...new Set(members.map(formatService))].sort();
    return names.length > 1
      ? `${formatList(names)} are separated`
      : `the containers of ${names[0]} are separated, because their labels differ`;
  });
}

/** Finds the paths that another group's shorter path with a higher weight has hidden. */
function listUncovered(tasks: readonly RegisteredTask[], { ownership }: FactView): string[] {
  const routes = tasks.flatMap(listL7Bids).filter((bid) => bid.claim.kind === "route" && !ownership.judge(bid));
  const unbound = routes.filter(({ claim }) => ownership.bindings.findExact(claim.target) === undefined);
  return [...Map.groupBy(unbound, ({ claim }) => `${claim.target} ${claim.scope}`).values()].flatMap((bids) =>
    bids.flatMap(({ claim, claimant, weight = 0 }) => {
      const rivals = bids.filter((other) => (other.weight ?? 0) > weight && !isSameOwner(other.claimant, claimant));
      const rival = rivals.find((other) => claim.name.startsWith(other.claim.name));
      return rival
        ? `${formatService(claimant)} gets the ${formatClaim(claim)} from ${formatService(rival.claimant)}`
        : [];
    }),
  );
}
