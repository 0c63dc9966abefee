import { overlayNameProblem } from "../../cluster/networks/subnet.ts";
import { NetError } from "../../lib/error.ts";
import type { NetworkSpec } from "../../overlay/api/networks.ts";
import { type Addressing, planAddressing, requireFreeSubnets } from "./addressing.ts";
import { hasIpv6, reviewOptions } from "./driver-options.ts";
import { type ComposeModel, type ComposeNetwork, listServiceNetworks } from "./model.ts";
import { toClusterName } from "./names.ts";

/** The drivers that a cluster network can replace. */
const REPLACEABLE_DRIVERS = ["bridge", "overlay"];

export interface PlanInput {
  readonly model: ComposeModel;
  /** Compose's project name. */
  readonly project: string;
  readonly existing: readonly NetworkSpec[];
  /** The keys of networks to leave unchanged. */
  readonly local: readonly string[];
  /** Replaces the subnets in the file with ranges that the cluster allocates. */
  readonly autoSubnet: boolean;
  /** The services of this host, if the project has a placement. */
  readonly here?: readonly string[] | undefined;
}

/** A Compose network that becomes a cluster network. */
export interface PlannedNetwork {
  /** The key in the file's `networks` section. */
  readonly key: string;
  /** The cluster network's name. */
  readonly name: string;
  /** The owner. It differs from the prepared project if two projects share a network by `name`. */
  readonly project: string;
  readonly internal: boolean;
  readonly ipv6: boolean;
  readonly definition: ComposeNetwork;
  readonly clearedOptions: readonly string[];
  /** Set if the network keeps the file's subnet. */
  readonly addressing?: Addressing | undefined;
}

export interface Plan {
  readonly networks: readonly PlannedNetwork[];
  /** Docker's names of the networks that are meant to stay on each host. */
  readonly localNetworks: readonly string[];
  readonly warnings: readonly string[];
}

/** Selects the networks to extend across hosts. Throws a NetError that lists every setting that cannot work. */
export function planNetworks(input: PlanInput): Plan {
  const { model, project, existing, local } = input;
  const keys = [...new Set(Object.values(model.services).flatMap(listServiceNetworks))].sort();
  const unknown = local.find((key) => !keys.includes(key));
  if (unknown !== undefined) {
    throw new NetError("not-found", {
      tried: `keep network ${unknown} local`,
      reason: "no service uses a network with that key",
      remedy: `specify one of: ${keys.join(", ")}`,
    });
  }
  const networks: PlannedNetwork[] = [];
  const localNetworks: string[] = [];
  const warnings: string[] = [];
  const rejected = new Map<string, string[]>();
  for (const key of keys) {
    const definition = model.networks[key] ?? {};
    const dockerName = definition.name ?? `${project}_${key}`;
    if (definition.external === true) {
      warnings.push(...checkExternal(input, key, dockerName));
      if (!existing.some(({ name }) => name === dockerName)) localNetworks.push(dockerName);
      continue;
    }
    const reason = local.includes(key) ? "you specified --local" : findReasonToKeep(definition);
    if (reason !== undefined) {
      warnings.push(`network ${key} is not extended across hosts, because ${reason}`);
      localNetworks.push(dockerName);
      continue;
    }
    const planned = planNetwork(input, key, toClusterName(dockerName));
    networks.push(planned.network);
    warnings.push(...planned.warnings);
    if (planned.problems.length > 0) rejected.set(key, planned.problems);
  }
  if (rejected.size > 0) throw rejectionError(project, rejected);
  checkSubnets(input, networks);
  return { networks, localNetworks, warnings: [...warnings, ...findUnusedNetworks(input, networks)] };
}

function planNetwork(
  { model, project, existing, autoSubnet }: PlanInput,
  key: string,
  name: string,
): { network: PlannedNetwork; problems: string[]; warnings: string[] } {
  const definition = model.networks[key] ?? {};
  const current = existing.find((each) => each.name === name);
  const { addressing, problems } = planAddressing(model, key, autoSubnet, listSharedAddresses(current, project));
  const options = reviewOptions(definition);
  problems.push(...findUnsupportedSettings(definition), ...options.problems);
  if (current !== undefined && current.project === undefined)
    problems.push(`cluster network ${name} exists outside any project, so the file must declare it as external`);
  const owner = current?.project ?? toClusterName(project);
  const warnings = [
    ...options.warnings.map((warning) => `network ${key}: ${warning}`),
    ...(owner === toClusterName(project) ? [] : [`network ${name} is shared with project ${owner}, which owns it`]),
  ];
  const properties = {
    internal: definition.internal === true,
    ipv6: hasIpv6(definition),
    clearedOptions: options.cleared,
  };
  return { network: { key, name, project: owner, ...properties, definition, addressing }, problems, warnings };
}

function checkSubnets({ model, local, existing }: PlanInput, planned: readonly PlannedNetwork[]): void {
  for (const key of local) requireFreeSubnets(key, model.networks[key] ?? {}, existing);
  for (const { key, name, definition, addressing } of planned) {
    if (addressing !== undefined) requireFreeSubnets(key, definition, existing, name);
  }
}

/** Only the project that owns a shared network may drop static addresses from it. */
function listSharedAddresses(current: NetworkSpec | undefined, project: string): readonly string[] {
  return current?.project === toClusterName(project) ? [] : (current?.static ?? []);
}

function findReasonToKeep({ driver = "bridge" }: ComposeNetwork): string | undefined {
  if (REPLACEABLE_DRIVERS.includes(driver)) return undefined;
  return driver === "dcos" ? "the file already configures the dcos driver" : `it uses the ${driver} driver`;
}

function checkExternal({ model, existing, here }: PlanInput, key: string, name: string): string[] {
  const users = Object.entries(model.services).filter(([, service]) => listServiceNetworks(service).includes(key));
  const local = users.filter(([service]) => here?.includes(service) ?? true);
  if (local.length === 0) return [];
  const network = existing.find((each) => each.name === name);
  if (network === undefined) {
    if (here !== undefined && local.length === users.length) return [];
    const fix = `; if it must, remove it from Docker on each host, and run: dcos-net network create ${name}`;
    const problem = `external network ${name} does not span hosts, because it is not a cluster network`;
    return [overlayNameProblem(name) === undefined ? problem + fix : problem];
  }
  if (network.project === undefined) return [];
  const options = `--driver dcos --ipam-driver null --opt network=${name}${network.internal ? " --internal" : ""}`;
  return [
    `external network ${name} exists only on hosts that run project ${network.project}; on other hosts, run: docker network create ${options} ${name}`,
  ];
}

function findUnsupportedSettings({ ipam, enable_ipv4 }: ComposeNetwork): string[] {
  const problems: string[] = [];
  if ((ipam?.driver ?? "default") !== "default") problems.push(`IPAM driver ${ipam?.driver} is not supported`);
  if (enable_ipv4 === false) problems.push("a project network cannot disable IPv4");
  return problems;
}

function findUnusedNetworks({ existing, project }: PlanInput, planned: readonly PlannedNetwork[]): string[] {
  return existing
    .filter((each) => each.project === toClusterName(project) && !planned.some(({ name }) => name === each.name))
    .map(
      ({ name }) =>
        `the project no longer uses cluster network ${name}; to remove it, run \`docker network rm ${name}\` on each host, and then: dcos-net network rm ${name}`,
    );
}

function rejectionError(project: string, rejected: ReadonlyMap<string, readonly string[]>): NetError {
  const flags = [...rejected.keys()].map((key) => `--local ${key}`).join(" ");
  return new NetError("unsupported", {
    tried: `prepare project ${project}`,
    reason: [...rejected]
      .flatMap(([key, problems]) => problems.map((problem) => `network ${key}: ${problem}`))
      .join("; "),
    remedy: `change the file, or add ${flags} and run the services that share such a network on one host`,
  });
}
