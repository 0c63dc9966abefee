import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import { quoteWord } from "../../lib/text/shell.ts";
import type { ProjectState, ProjectsReport } from "./api.ts";
import type { FilePlacement } from "./constraints.ts";
import { hasLocalData, listCompanions } from "./limits.ts";
import type { ComposeModel } from "./model.ts";

export interface PlacementRequest {
  /** The services to run on this host. By default, an earlier list stays, or else the Compose file decides. */
  readonly here: readonly string[] | undefined;
  /** Removes the recorded placement. */
  readonly anywhere: boolean;
}

export interface Placement {
  /** Undefined if this host can run every service. */
  readonly here: readonly string[] | undefined;
  /** Set if the Compose file has selected the services. Lists those that it ties to no host. */
  readonly unpinned?: readonly string[];
  readonly warnings: readonly string[];
}

/**
 * Selects this host's services. `previous` is the recorded selection, `isFilePlaced` tells whether the existing
 * override file has one, and `declared` is the Compose file's. Throws a NetError if the selection cannot work.
 */
export function planPlacement(
  model: ComposeModel,
  request: PlacementRequest,
  previous: Pick<ProjectState, "here" | "unpinned"> | undefined,
  isFilePlaced: boolean,
  declared?: FilePlacement,
): Placement {
  const names = Object.keys(model.services).sort();
  const wasDeclared = previous?.unpinned !== undefined;
  const wanted = request.anywhere ? undefined : (request.here ?? (wasDeclared ? undefined : previous?.here));
  const tried = "select the services of this host";
  if (wanted === undefined) {
    if (request.anywhere) return { here: undefined, warnings: [] };
    if (declared !== undefined) {
      requireCompanions(model, declared.here, tried, "give both services the same placement constraints");
      return declared;
    }
    if (wasDeclared)
      return { here: undefined, warnings: ["the file no longer places any service, so this host can run all of them"] };
    if (!isFilePlaced) return { here: undefined, warnings: [] };
    throw new NetError("conflict", {
      tried,
      reason: "the override file has a placement that this node did not record, so it may be a copy from another host",
      remedy: "list this host's services with --here, or pass --anywhere",
    });
  }
  const unknown = wanted.filter((name) => !names.includes(name));
  // A renamed service must not silently lose its place.
  if (unknown.length > 0) {
    throw new NetError("not-found", {
      tried,
      reason: `the project has no service ${unknown.join(", ")}${request.here === undefined ? ", which was placed here" : ""}`,
      remedy: `after --here, list some of: ${names.join(", ")}`,
    });
  }
  const here = names.filter((name) => wanted.includes(name));
  requireCompanions(model, here, tried, "list both services after --here, or neither");
  const others = names.filter((name) => !here.includes(name));
  const isKept = request.here === undefined && others.length > 0;
  const warnings = isKept ? [`this host keeps its placement, and does not run ${others.join(", ")}`] : [];
  if (declared !== undefined)
    warnings.push(
      "--here overrides the placement in the file; to use the file's, run prepare with --anywhere, and then without options",
    );
  return { here, warnings };
}

/** Warns about the services that were added or removed since the last `prepare`. `compose` starts Compose. */
export function listServiceChanges(
  recorded: ProjectState | undefined,
  defined: readonly string[],
  keepsPlacement: boolean,
  compose: readonly string[],
): string[] {
  const isPlaced = keepsPlacement && recorded?.here !== undefined && recorded.unpinned === undefined;
  const added = isPlaced ? defined.filter((name) => recorded.defined?.includes(name) === false) : [];
  const orphans = (recorded?.services ?? []).flatMap(({ name }) => (defined.includes(name) ? [] : name));
  const up = `${compose.map(quoteWord).join(" ")} up --detach --remove-orphans`;
  return [
    ...added.map((name) => `service ${name} is new, and does not run until you add it after --here on one host`),
    ...orphans.map((name) => `service ${name} is no longer in the project, but still runs here; \`${up}\` removes it`),
  ];
}

/** A service that is placed on two nodes causes no finding, so this is the only warning about a mistake. */
export function listSharedPlacements(
  { services }: ComposeModel,
  project: string,
  here: readonly string[],
  report: ProjectsReport,
): string[] {
  return here.flatMap((name) => {
    const others = report.nodes.flatMap((node) => {
      const isPlaced = node.projects.some((each) => each.project === project && each.here?.includes(name));
      return isPlaced && !node.self ? node.name : [];
    });
    if (others.length === 0) return [];
    const copies = services[name]?.volumes?.length ? ", each with its own copy of the volumes" : "";
    return `service ${name} is also placed on ${others.join(", ")}, so its name resolves to all replicas${copies}`;
  });
}

/**
 * Finds the services with local data that could start on several hosts, so that their clients would use different
 * copies. Throws a NetError if this host's placement must change, and returns warnings if only another host's must.
 */
export function checkDataPlacement(
  model: ComposeModel,
  project: string,
  own: Placement & Pick<PlacementRequest, "anywhere">,
  report: ProjectsReport,
): string[] {
  const others = report.nodes.flatMap(({ name, self, projects }) =>
    projects.flatMap((state) => (!self && state.project === project ? { ...state, name } : [])),
  );
  return Object.keys(model.services).flatMap((service) => {
    const canRun = ({ here }: Pick<ProjectState, "here">): boolean => here?.includes(service) ?? true;
    if (!canRun(own) || !hasLocalData(model, service)) return [];
    const hosts = others.filter((other) => canRun(other) && !(isPinned(own, service) && isPinned(other, service)));
    if (hosts.length === 0) return [];
    const names = formatList(hosts.map(({ name }) => name));
    const reason = `service ${service} can start both here and on ${names}, and each host would have its own copy of its volumes`;
    if (isPinned(own, service)) return `${reason}; run prepare with --here on ${names} too`;
    if (own.anywhere) return `${reason}; start it on only one host, and use \`up --no-deps SERVICE\` on the others`;
    throw new NetError("conflict", {
      tried: `prepare project ${project}`,
      reason,
      remedy: "list this host's services with --here, or pass --anywhere if you start each service yourself",
    });
  });
}

/** A service that runs on a node only because the Compose file does not place it is no deliberate copy. */
export function isPinned({ here, unpinned }: Pick<ProjectState, "here" | "unpinned">, service: string): boolean {
  return here?.includes(service) === true && unpinned?.includes(service) !== true;
}

function requireCompanions({ services }: ComposeModel, here: readonly string[], tried: string, remedy: string): void {
  for (const name of here) {
    const missing = listCompanions(services[name] ?? {}).find(
      ({ kind, target }) => kind === "service" && !here.includes(target),
    );
    if (missing === undefined) continue;
    throw new NetError("invalid", {
      tried,
      reason: `service ${name} must run on the same host as ${missing.target}, because it uses ${missing.setting}`,
      remedy,
    });
  }
}
