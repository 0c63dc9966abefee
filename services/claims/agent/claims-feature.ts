import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature } from "../../../agent/feature.ts";
import { readChoice, readQuery } from "../../../agent/http/query.ts";
import { get, getJson, ok } from "../../../agent/http/route-builders.ts";
import { followBindings } from "../../../cluster/definition/bindings.ts";
import type { ClusterDefinition } from "../../../cluster/definition/definition.ts";
import { composeKind } from "../../../cluster/definition/kinds/compose.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { startController } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import { CLAIMS, listRefusedClaims, listReservations, readClaims } from "../api/claims.ts";
import { createBidReader } from "../bids.ts";
import { ClaimRecorder } from "../recorder.ts";
import { CLAIM_RULES } from "./rules.ts";

/** The maximum wait for this node's task sources. Until they respond, it has the previous run's tasks. */
const SOURCE_TIMEOUT_MS = 5000;
const SYNC_POLL_MS = 500;

/** Gives each hostname, service port, virtual IP and task name to one group. DNS and the load balancers start later. */
export const claimsFeature: Feature = {
  name: "claims",
  needs: [clusterFeature],
  async start(context) {
    const { clock, retries } = context;
    const { source } = context.get(clusterFeature);
    const { id, view, publisher } = source.facts;
    const { ownership } = view;
    const recorder = new ClaimRecorder({ ownership, publisher, clock, previous: view.ownedBy(id, "claim") });
    const startedAt = clock.monotonic();
    const isSynced = (): boolean =>
      source.isSettled && (source.hasReadTasks || clock.monotonic() - startedAt >= SOURCE_TIMEOUT_MS);
    const controller = startController(clock, {
      name: "holdings",
      run: () => isSynced() && recorder.pass(),
      pace: () => (isSynced() ? REST_MS : SYNC_POLL_MS),
      minGapMs: 20,
      finding: { retries, operation: "record the owners of hostnames and virtual IPs" },
    });
    const bindings = followBindings(source.definition);
    view.setBindings(bindings.current());
    context.own(bindings.subscribe(() => view.setBindings(bindings.current())));
    view.followClaims({
      readBids: createBidReader(profileOf(context.config).matchesDaemon),
      isSynced,
      onChange: (key) => recorder.notice(key) && controller.request(),
    });
    context.own(onProjectRemoved(source.definition, (project) => recorder.release(project)));
    return { state: CLAIMS.provide(() => readClaims(view, clock.now())) };
  },
  routes: (state) => [
    get("/v1/claims/refused", ({ query }) => {
      const all = readChoice("all", readQuery(query, ["all"]).all, ["true", "false"]);
      return ok(listRefusedClaims(CLAIMS.get(state), all === "true"));
    }),
    getJson("/v1/claims/reserved", () => listReservations(CLAIMS.get(state))),
  ],
  findings: {
    rules: CLAIM_RULES,
    observe(state) {
      const claims = CLAIMS.read(state);
      return claims === undefined ? {} : { refusedClaims: listRefusedClaims(claims) };
    },
  },
};

/** Notifies when `compose remove` has run on a project's last host. */
function onProjectRemoved(definition: ClusterDefinition, notify: (project: string) => void): Cancel {
  const list = () => definition.list(composeKind).values();
  const listProjects = () => new Set(list().flatMap(({ claims }) => claims.map(({ project }) => project)));
  let known = listProjects();
  return definition.subscribe(composeKind, () => {
    const before = known;
    known = listProjects();
    for (const project of before.difference(known)) notify(project);
  });
}
