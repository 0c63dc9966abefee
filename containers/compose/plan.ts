import { overlayNameProblem } from "../../cluster/networks/subnet.ts";
import { NetError } from "../../lib/error.ts";
import type { NetworkSpec } from "../../overlay/api/networks.ts";
import { type Addressing, planAddressing, requireFreeSubnets } from "./addressing.ts";
import { type ComposeModel, type ComposeNetwork, listServiceNetworks } from "./model.ts";

const MAX_NAME = 63;
const HASH_LENGTH = 8;
/** The drivers that a cluster network can replace. */
const REPLACEABLE_DRIVERS = ["bridge", "overlay"];
/** The bridge driver's options that have the same effect on a cluster network. */
const PORTABLE_OPTIONS = [
  "com.docker.network.driver.mtu",
  "com.docker.network.bridge.enable_ip_masquerade",
  "com.docker.network.bridge.host_binding_ipv4",
  "com.docker.network.container_iface_prefix",
];
const ICC = "com.docker.network.bridge.enable_icc";

export interface PlanInput {
  readonly model: ComposeModel;
  /** Compose's project name. */
  readonly project: string;
  readonly existing: readonly NetworkSpec[];
  /** The keys of networks to leave unchanged. */
  readonly local: readonly string[];
  /** Replaces the subnets in the file with ranges that the cluster allocates. */
  readonly autoSubnet: boolean;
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
  /** Set if the network keeps the file's subnet. */
  readonly addressing?: Addressing | undefined;
}

export interface Plan {
  readonly networks: readonly PlannedNetwork[];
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
      said: "no service uses a network with that key",
      remedy: `specify one of: ${keys.join(", ")}`,
    });
  }
  const networks: PlannedNetwork[] = [];
  const warnings: string[] = [];
  const rejected = new Map<string, string[]>();
  for (const key of keys) {
    const definition = model.networks[key] ?? {};
    const dockerName = definition.name ?? `${project}_${key}`;
    if (definition.external === true) {
      warnings.push(...checkExternal(dockerName, existing));
      continue;
    }
    const reason = local.includes(key) ? "you specified --local" : findReasonToKeep(definition);
    if (reason !== undefined) {
      warnings.push(`network ${key} is not extended across hosts, because ${reason}`);
      continue;
    }
    const name = toClusterName(dockerName);
    const current = existing.find((each) => each.name === name);
    const { addressing, problems } = planAddressing(
      model,
      key,
      input.autoSubnet,
      listSharedAddresses(current, project),
    );
    problems.push(...findUnsupportedSettings(definition));
    if (current !== undefined && current.project === undefined) {
      problems.push(`cluster network ${name} exists outside any project, so the file must declare it as external`);
    }
    if (problems.length > 0) rejected.set(key, problems);
    const owner = current?.project ?? toClusterName(project);
    if (owner !== toClusterName(project))
      warnings.push(`network ${name} is shared with project ${owner}, which owns it`);
    const internal = definition.internal === true;
    networks.push({
      key,
      name,
      project: owner,
      internal,
      ipv6: definition.enable_ipv6 === true,
      definition,
      addressing,
    });
  }
  if (rejected.size > 0) throw rejectionError(project, rejected);
  checkSubnets(input, networks);
  return { networks, warnings: [...warnings, ...findUnusedNetworks(input, networks)] };
}

/** Returns `name` if the cluster accepts it. Otherwise derives a valid name, which is the same on every host. */
export function toClusterName(name: string): string {
  if (overlayNameProblem(name) === undefined) return name;
  const hash = new Bun.CryptoHasher("sha256").update(name).digest("hex").slice(0, HASH_LENGTH);
  const start = name.replace(/[^\w.-]/g, "-").replace(/^[_.-]+/, "");
  return start === "" ? hash : `${start.slice(0, MAX_NAME - HASH_LENGTH - 1)}-${hash}`;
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

function checkExternal(name: string, existing: readonly NetworkSpec[]): string[] {
  const network = existing.find((each) => each.name === name);
  if (network === undefined) {
    const fix = overlayNameProblem(name) === undefined ? `; to create one, run: dcos-net network create ${name}` : "";
    return [`external network ${name} does not span hosts, because it is not a cluster network${fix}`];
  }
  if (network.project === undefined) return [];
  const options = `--driver dcos --ipam-driver null --opt network=${name}${network.internal ? " --internal" : ""}`;
  return [
    `external network ${name} exists only on hosts that run project ${network.project}; on other hosts, run: docker network create ${options} ${name}`,
  ];
}

function findUnsupportedSettings({ ipam, driver_opts, enable_ipv4 }: ComposeNetwork): string[] {
  const problems: string[] = [];
  if ((ipam?.driver ?? "default") !== "default") problems.push(`IPAM driver ${ipam?.driver} is not supported`);
  if (Object.keys(ipam?.options ?? {}).length > 0) problems.push("IPAM options are not supported");
  if (enable_ipv4 === false) problems.push("a project network cannot disable IPv4");
  for (const [option, value] of Object.entries(driver_opts ?? {})) {
    const isPortable = option === ICC ? /^(?:1|t|true)$/i.test(String(value)) : PORTABLE_OPTIONS.includes(option);
    if (!isPortable) problems.push(`driver option ${option}=${value} does not work across hosts`);
  }
  return problems;
}

function findUnusedNetworks({ existing, project }: PlanInput, planned: readonly PlannedNetwork[]): string[] {
  return existing
    .filter((each) => each.project === toClusterName(project) && !planned.some(({ name }) => name === each.name))
    .map(
      ({ name }) =>
        `the project no longer uses cluster network ${name}; to remove it, run: dcos-net network rm ${name}`,
    );
}

function rejectionError(project: string, rejected: ReadonlyMap<string, readonly string[]>): NetError {
  const flags = [...rejected.keys()].map((key) => `--local ${key}`).join(" ");
  return new NetError("unsupported", {
    tried: `prepare project ${project}`,
    said: [...rejected]
      .flatMap(([key, problems]) => problems.map((problem) => `network ${key}: ${problem}`))
      .join("; "),
    remedy: `change the file, or add ${flags} and run the services that share such a network on one host`,
  });
}
