import { formatList } from "../../lib/log.ts";
import type { ProjectsReport } from "./api.ts";
import type { ComposeModel, ComposeService } from "./model.ts";

/** The `deploy` keys that only Swarm implements. */
const IGNORED_KEYS = ["labels", "update_config", "rollback_config"];
const IGNORED_PLACEMENT_KEYS = ["preferences", "max_replicas_per_node"];

/** This host's part of the placement that the Compose file declares. */
export interface FilePlacement {
  readonly here: readonly string[];
  /** The services in `here` that are not global, and that the file ties to no particular host. */
  readonly unpinned: readonly string[];
  readonly warnings: readonly string[];
}

interface Constraint {
  readonly hostname: string;
  readonly isEqual: boolean;
}

export function declaresPlacement({ services }: ComposeModel): boolean {
  return Object.values(services).some((service) => isGlobal(service) || listConstraints(service).length > 0);
}

/**
 * Returns undefined if the file places no service. There is no scheduler, so a service runs on every node that meets
 * its constraints.
 */
export function readPlacement(model: ComposeModel, { nodes, unknown }: ProjectsReport): FilePlacement | undefined {
  const self = nodes.find((node) => node.self)?.name;
  if (self === undefined || !declaresPlacement(model)) return undefined;
  const names = [...nodes, ...unknown].map(({ name }) => name).sort();
  const [here, unpinned, warnings]: [string[], string[], string[]] = [[], [], []];
  for (const name of Object.keys(model.services).sort()) {
    const service = model.services[name] ?? {};
    const constraints = listConstraints(service);
    const hosts = names.filter((node) =>
      constraints.every(({ hostname, isEqual }) => isSame(node, hostname) === isEqual),
    );
    const isPinned = isGlobal(service) || constraints.some(({ isEqual }) => isEqual);
    if (hosts.includes(self)) here.push(name);
    if (hosts.includes(self) && !isPinned) unpinned.push(name);
    const unmatched = constraints.filter(({ hostname }) => !names.some((node) => isSame(node, hostname)));
    for (const { hostname } of unmatched)
      warnings.push(`a constraint of service ${name} names ${hostname}, but the nodes are ${formatList(names)}`);
    if (hosts.length === 0) warnings.push(`service ${name} does not run, because no node meets its constraints`);
    if (hosts.length > 1 && !isPinned)
      warnings.push(
        `service ${name} runs on each of ${formatList(hosts)}, because dcos-net does not select a host; add the constraint node.hostname == NAME, or mode: global`,
      );
  }
  return { here, unpinned, warnings };
}

/** Warns about the Swarm settings that neither Compose nor dcos-net implements. */
export function listIgnoredKeys({ services }: ComposeModel): string[] {
  return Object.entries(services).flatMap(([name, { deploy }]) => {
    const { mode = "replicated", placement, endpoint_mode: endpointMode = "dnsrr" } = deploy ?? {};
    const ignored = [
      ...IGNORED_KEYS.filter((key) => deploy?.[key] !== undefined),
      ...(mode === "replicated" || mode === "global" ? [] : [`mode ${mode}`]),
      ...(endpointMode === "dnsrr" ? [] : ["endpoint_mode"]),
      ...IGNORED_PLACEMENT_KEYS.flatMap((key) => (placement?.[key] === undefined ? [] : `placement.${key}`)),
      ...(placement?.constraints ?? []).flatMap((text) => (parseConstraint(text) ? [] : `the constraint "${text}"`)),
    ];
    return ignored.length === 0
      ? []
      : `service ${name}: these deploy settings need Swarm, and are ignored: ${ignored.join(", ")}`;
  });
}

function isGlobal({ deploy }: ComposeService): boolean {
  return deploy?.mode === "global";
}

function listConstraints({ deploy }: ComposeService): Constraint[] {
  return (deploy?.placement?.constraints ?? []).flatMap((text) => parseConstraint(text) ?? []);
}

/** Like Swarm, ignores case, and spaces around the key and the value. */
function parseConstraint(text: string): Constraint | undefined {
  const [, operator, hostname] = /^\s*node\.hostname\s*(==|!=)\s*(\S.*?)\s*$/i.exec(text) ?? [];
  return hostname === undefined ? undefined : { hostname, isEqual: operator === "==" };
}

function isSame(node: string, hostname: string): boolean {
  return node.toLowerCase() === hostname.toLowerCase();
}
