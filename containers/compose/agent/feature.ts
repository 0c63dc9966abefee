import { clusterFeature } from "../../../agent/cluster/feature.ts";
import { SELECTED_SERVICES } from "../../../agent/contracts/selected-services.ts";
import type { Feature } from "../../../agent/feature.ts";
import { validateBody } from "../../../agent/http/body.ts";
import { readQuery } from "../../../agent/http/query.ts";
import { coalesceRequests, get, ok, post } from "../../../agent/http/route-builders.ts";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import { dockerFeature } from "../../docker/feature.ts";
import { PROJECT_CHANGE, PROJECTS_PATH } from "../api.ts";
import type { ProjectClaims } from "./claims.ts";
import { COMPOSE_PROBLEMS, COMPOSE_RULES } from "./rules.ts";
import type { ComposeProjects } from "./start.ts";

export const PROJECTS = new StateSlot<
  { readonly claims: Pick<ProjectClaims, "change"> } & Pick<ComposeProjects, "gather">
>("compose");
const EXAMPLE = '{"action": "forget", "project": "shop"}';

/** Keeps the placement of Compose projects, and reports projects that do not run as they were prepared. */
export const composeFeature: Feature = {
  name: "compose",
  needs: [clusterFeature],
  async start(context) {
    const { ComposeProjects } = await import("./start.ts");
    const projects = new ComposeProjects({
      ...context,
      source: context.get(clusterFeature).source,
      isOwnNetwork: (id) => context.find(dockerFeature)?.hasNetwork(id) ?? true,
    });
    return {
      state: { ...PROJECTS.provide(() => projects), ...COMPOSE_PROBLEMS.provide(() => projects.findProblems()) },
    };
  },
  routes: (state) => [
    get(
      PROJECTS_PATH,
      coalesceRequests(async (query) => {
        const { node } = readQuery(query, ["node"]);
        const report = await PROJECTS.get(state).gather(node === "self" ? state.self.id : node);
        const selected = SELECTED_SERVICES.read(state) ?? [];
        return ok({ ...report, ...(selected.length > 0 && { selected }) });
      }),
    ),
    post(PROJECTS_PATH, async (body) => {
      const change = validateBody(PROJECT_CHANGE, body, "change the record of a Compose project", EXAMPLE);
      return { project: change.project, warnings: await PROJECTS.get(state).claims.change(change) };
    }),
  ],
  findings: { rules: COMPOSE_RULES, observe: (state) => ({ compose: COMPOSE_PROBLEMS.read(state) }) },
  commands: () => require("../command.ts") as typeof import("../command.ts"),
};
