import { basename } from "node:path";
import { type Line, table } from "../../agent/cli/output.ts";
import { formatList } from "../../lib/log.ts";
import type { ProjectState, ProjectsReport } from "./api.ts";
import { describeReplicas, hasFailed } from "./container-state.ts";

/** The result of `compose status`, as printed with `--json`. */
export interface ComposeStatus {
  readonly projects: readonly ProjectStatus[];
  readonly unknown: ProjectsReport["unknown"];
}

interface ProjectStatus {
  readonly project: string;
  /** True if two nodes have different Compose files, or if a node cannot read one of its files. */
  readonly filesDiffer: boolean;
  /** The services with a container that is unhealthy, or that has ended with an error. */
  readonly failed: readonly string[];
  readonly nodes: readonly (Omit<ProjectState, "project"> & { readonly id: string; readonly name: string })[];
}

/** Regroups the nodes' reports by project. If `only` is given, omits the other projects. */
export function summarizeProjects({ nodes, unknown }: ProjectsReport, only?: readonly string[]): ComposeStatus {
  const states = nodes.flatMap(({ id, name, projects }) => projects.map((state) => ({ id, name, ...state })));
  const groups = [...Map.groupBy(states, ({ project }) => project)].filter(([name]) => only?.includes(name) ?? true);
  const projects = groups.map(([project, group]) => {
    const digests = group.flatMap(({ files }) => (files.length === 0 ? [] : [files.map(({ digest }) => digest)]));
    const filesDiffer = new Set(digests.map(String)).size > 1 || digests.flat().includes(undefined);
    const failed = [...new Set(group.flatMap(listFailed))].sort();
    return { project, filesDiffer, failed, nodes: group.map(({ project: _, ...node }) => node) };
  });
  return { projects: projects.sort((a, b) => (a.project < b.project ? -1 : 1)), unknown };
}

/** Ignores the containers that a service has left behind when it was moved or deleted. */
function listFailed({ containers, here, defined }: ProjectState): string[] {
  const current = containers.filter(({ service }) => (here ?? defined)?.includes(service) ?? true);
  return current.filter(hasFailed).map(({ service }) => service);
}

/** Describes the services that a node runs although its project or its placement omits them. */
function describeMisplaced({ name: node, here, defined, services }: ProjectStatus["nodes"][number]): string[] {
  const running = services.map(({ name }) => name);
  const orphans = running.filter((name) => defined?.includes(name) === false);
  const misplaced = running.filter((name) => here?.includes(name) === false && !orphans.includes(name));
  const describe = (names: readonly string[], text: string) =>
    names.length === 0 ? [] : [`${node} runs ${formatList(names)}${text}`];
  return [
    ...describe(misplaced, " outside its placement. Check `dcos-net status` there, and run `compose prepare` again."),
    ...describe(
      orphans,
      ", which the project did not have at its last `compose prepare`. Run that command there, and `docker compose up --detach --remove-orphans`.",
    ),
  ];
}

/** A node without a placement can run every service. */
function describeUnplaced(nodes: ProjectStatus["nodes"]): string[] {
  const defined = new Set(nodes.flatMap((node) => node.defined ?? []));
  const unplaced = [...defined].filter((name) => nodes.every(({ here }) => here?.includes(name) === false)).sort();
  return unplaced.length === 0
    ? []
    : [
        `Not placed on any of these nodes: ${formatList(unplaced)}. Add each service after \`compose prepare --here\` on one host.`,
      ];
}

export function formatComposeStatus({ projects, unknown }: ComposeStatus): Line[] {
  const gaps = [...Map.groupBy(unknown, ({ cause }) => cause)].map(
    ([cause, group]) => `no report from ${formatList(group.map(({ name }) => name))}: ${cause}`,
  );
  const sections = projects.flatMap((project, index) => [
    ...(index === 0 ? [] : [""]),
    ...formatProject(project, unknown.length === 0),
  ]);
  return [...(projects.length === 0 ? ["no Compose project uses the cluster's networks"] : sections), ...gaps];
}

/** Unless the report `isComplete`, a service can be placed on a node that is missing from it. */
function formatProject({ project, filesDiffer, failed, nodes }: ProjectStatus, isComplete: boolean): Line[] {
  const rows = nodes.flatMap(({ name: node, here, services, containers }) => {
    const running = new Map(services.map(({ name, running }) => [name, running]));
    const states = Map.groupBy(containers, ({ service }) => service);
    return [...new Set([...(here ?? []), ...running.keys(), ...states.keys()])].map((service) => {
      const state = describeReplicas(states.get(service) ?? []) || "-";
      const placed = here === undefined ? "-" : here.includes(service) ? "yes" : "no";
      return [service, node, placed, String(running.get(service) ?? 0), state];
    });
  });
  rows.sort((a, b) => (a.join(" ") < b.join(" ") ? -1 : 1));
  return [
    `project ${project}`,
    ...(rows.length === 0
      ? ["no service is placed or running"]
      : table(["SERVICE", "NODE", "PLACED", "RUNNING", "STATE"], rows)),
    ...(failed.length === 0
      ? []
      : [`Failed: ${formatList(failed)}. Run \`docker compose logs\` on the service's node.`]),
    ...nodes.flatMap(({ name, waits = [] }) =>
      waits.map(({ service, dependency }) => `${service} on ${name} is waiting for ${dependency}.`),
    ),
    ...nodes.flatMap(describeMisplaced),
    ...(isComplete ? describeUnplaced(nodes) : []),
    ...formatFiles(nodes, filesDiffer),
  ];
}

function formatFiles(nodes: ProjectStatus["nodes"], filesDiffer: boolean): Line[] {
  const listNames = (hasFiles: boolean) =>
    nodes.flatMap(({ name, files }) => (files.length > 0 === hasFiles ? name : []));
  const [compared, others] = [listNames(true), listNames(false)];
  const rows = nodes.flatMap(({ name, files }) =>
    files.map(({ path, digest }) => [
      name,
      basename(path),
      digest === undefined ? "unreadable" : { text: digest, short: digest.slice(0, 12) },
    ]),
  );
  return [
    ...(filesDiffer ? ["The Compose files differ:", ...table(["NODE", "FILE", "SHA-256"], rows)] : []),
    ...(!filesDiffer && compared.length > 1 ? [`The Compose files are the same on ${formatList(compared)}.`] : []),
    ...(others.length === 0
      ? []
      : [`To compare the files of ${formatList(others)}, run \`dcos-net compose prepare\` there.`]),
  ];
}
