import { dcosNodeId } from "../../../cluster/allocation/dcos-id.ts";
import { describeRejoin, type NodeSecrets } from "../../../cluster/trust/commands.ts";
import type { NodeBody } from "../../../facts/fact.ts";
import type { MemberStatus } from "../../../gossip/membership.ts";
import { formatCount } from "../../../lib/text/count.ts";
import type { MigrationHost, MigrationStatus } from "../../api/migration.ts";
import type { Inventory } from "./inventory.ts";

export interface StatusInput {
  readonly inventory: Inventory;
  readonly publishers: "on" | "off";
  /** Addresses of the hosts whose DC/OS allocations the leader has imported. Undefined if DC/OS has no overlay. */
  readonly allocated: readonly string[] | undefined;
  /** The gossip members by address. */
  readonly nodes: ReadonlyMap<string, { readonly id: string; readonly status: MemberStatus; readonly body: NodeBody }>;
  /** The cluster's verdicts on the identity keys, and the number of the latest secret rotation. */
  readonly secrets?:
    | { readonly generation: number; readonly nodes: readonly Pick<NodeSecrets, "id" | "identity">[] }
    | undefined;
  /** IDs of the hosts that were unmigrated when the publishers were stopped. */
  readonly earlyHosts: Pick<ReadonlySet<string>, "has">;
  /** Addresses of the unmigrated hosts that do not respond. */
  readonly silentHosts: readonly string[];
}

type Verdict = Pick<MigrationHost, "state" | "blocksFinish" | "problems" | "next">;

const APPLY = "run `dcos-net migrate apply` on this host";

/** Combines the hosts that DC/OS lists with the state of the migrated nodes. */
export function buildMigrationStatus(input: StatusInput): MigrationStatus {
  const { inventory, publishers, allocated, nodes } = input;
  const migrated = [...nodes].flatMap(([address, { id }]) => (id === dcosNodeId(address) ? address : []));
  const [agents, imported] = [inventory.agents && new Set(inventory.agents), allocated && new Set(allocated)];
  const addresses = new Set([...inventory.masters, ...(agents ?? []), ...(imported ?? []), ...migrated]);
  const rejected = listRejected(input);
  const described = [...addresses]
    .map((address) => describeHost(input, address, agents?.has(address), imported?.has(address)))
    .map((host) => withRejection(host, nodes.get(host.address)?.id ?? dcosNodeId(host.address), rejected))
    .sort((a, b) => b.role.localeCompare(a.role) || a.address.localeCompare(b.address, "en", { numeric: true }));
  const needsPublishers = publishers === "on" && described.some(({ state }) => state === "unmigrated");
  const hosts = needsPublishers ? described.map(requirePublisher) : described;
  const problems = inventory.problem === undefined ? [] : [inventory.problem];
  if (inventory.masters.length === 0) problems.push("the DC/OS masters are unknown");
  const alive = [...nodes].flatMap(([address, { status }]) => (status === "alive" ? address : []));
  // An isolated agent host cannot determine which hosts are migrated or down, so its advice for them would be wrong.
  if (alive.length === 1 && hosts.some(({ address, role }) => address === alive[0] && role === "agent")) {
    problems.push("this host reaches no other migrated host, so the states of the other hosts may be wrong");
    const hasMaster = hosts.some(({ role, state }) => role === "master" && state !== "unmigrated");
    const next = hasMaster
      ? "check that a migrated master is running, and check this host's firewall and cluster secret"
      : "run `dcos-net migrate apply` on a master; if one is already migrated, check this host's firewall and cluster secret";
    return { publishers, hosts: hosts.map(({ next: _next, ...host }) => host), problems, next };
  }
  const next = describeNextStep(hosts, publishers, problems);
  return { publishers, hosts, problems, ...(next && { next }) };
}

/** Before the first rotation, a key that is not pinned belongs to a node that has just joined. */
function listRejected({ secrets }: StatusInput): Map<string, NodeSecrets["identity"]> {
  const verdicts = ["removed", "mismatch", ...(secrets?.generation ? ["unknown"] : [])];
  return new Map(secrets?.nodes.flatMap(({ id, identity }) => (verdicts.includes(identity) ? [[id, identity]] : [])));
}

function withRejection(host: MigrationHost, id: string, rejected: ReturnType<typeof listRejected>): MigrationHost {
  const identity = rejected.get(id);
  const readmit = `decommission the host in DC/OS; to readmit it instead, ${describeRejoin(id)}`;
  if (identity !== undefined && host.state === "migrated") {
    const [problem, next] =
      identity === "removed"
        ? ["the host was removed with `dcos-net node remove`, and its agent still uses the revoked key", readmit]
        : ["the cluster does not accept the host's identity key", "run `dcos-net status` on this host"];
    return { ...host, state: "rejected", blocksFinish: true, problems: [problem], next };
  }
  if (identity !== "removed" || host.state === "decommissioned") return host;
  // The address may already belong to a new host.
  const problems = ["the last migrated host at this address was removed with `dcos-net node remove`", ...host.problems];
  return {
    ...host,
    problems,
    next: `if this is a new host, run \`dcos-net migrate apply\` there; otherwise, ${readmit}`,
  };
}

/** A host with an outdated journal reports no mode, and has no publisher. */
function requirePublisher(host: MigrationHost): MigrationHost {
  if (host.state !== "migrated" || (host.mode !== undefined && host.publisher !== "absent")) return host;
  return {
    ...host,
    problems: [...host.problems, "the host has no publisher, so unmigrated hosts do not use its tasks"],
  };
}

/** `isRegistered` and `isImported` are undefined if the corresponding list is unavailable. */
function describeHost(
  input: StatusInput,
  address: string,
  isRegistered: boolean | undefined,
  isImported: boolean | undefined,
): MigrationHost {
  const node = input.nodes.get(address);
  const isMaster = input.inventory.masters.includes(address);
  const role = isMaster || (node?.body.role === "master" && isRegistered !== true) ? "master" : "agent";
  // `migrate undo` announces a departure.
  if (node === undefined || node.status === "left") {
    if (!isMaster && isRegistered === false)
      return { address, role, state: "decommissioned", blocksFinish: false, problems: [] };
    return { address, role, ...assessUnmigrated(input, address, isImported) };
  }
  const { name, versions, dcos } = node.body;
  const verdict =
    node.status === "alive"
      ? assessMigrated(input, node.body)
      : assessUnreachable(node.id, isMaster || isRegistered === true);
  return {
    address,
    name,
    role,
    ...(dcos && { mode: dcos.mode }),
    ...(versions["dcos-net"] && { release: versions["dcos-net"] }),
    ...(dcos?.publisher && { publisher: dcos.publisher }),
    ...verdict,
  };
}

function assessUnmigrated(
  { publishers, earlyHosts, silentHosts }: StatusInput,
  address: string,
  isImported?: boolean,
): Verdict {
  const problems: string[] = [];
  if (silentHosts.includes(address)) problems.push("the host does not respond, so migrated hosts do not use its tasks");
  if (isImported === false) problems.push("the overlay leader has not imported an allocation for the host");
  if (publishers === "off") {
    problems.push(
      earlyHosts.has(dcosNodeId(address))
        ? "the host receives no task updates, because the publishers are off"
        : "the host has no overlay routes or task names, and migrated hosts do not use its overlay tasks",
    );
  }
  return { state: "unmigrated", blocksFinish: true, problems, next: APPLY };
}

function assessMigrated({ publishers }: StatusInput, { dcos, troubles = [] }: NodeBody): Verdict {
  const problems = troubles.map(({ object, cause }) => `${object}: ${cause}`);
  const verdict = { state: "migrated", blocksFinish: false, problems } as const;
  if (dcos === undefined) return { ...verdict, next: APPLY };
  if (dcos.publisher === "stopped" && publishers === "on")
    problems.push("the publisher is stopped, so unmigrated hosts do not use the tasks of this host");
  if (dcos.publisher === "running" && publishers === "off") problems.push("the publisher is still running");
  if (dcos.refreshFailure !== undefined) {
    const { cause, remedy } = dcos.refreshFailure;
    return { ...verdict, problems: [...problems, cause], next: `on this host, ${remedy}` };
  }
  return problems.length === 0 ? verdict : { ...verdict, next: "run `dcos-net status` on this host" };
}

/** If DC/OS still lists the address, the DC/OS daemon may be running there, after a rollback or on a new host. */
function assessUnreachable(id: string, isListed: boolean): Verdict {
  return {
    state: "unreachable",
    blocksFinish: isListed,
    problems: ["the dcos-net agent does not respond"],
    next: `start the agent; if the host is gone, replaced or rolled back, run \`dcos-net node forget ${id}\``,
  };
}

function describeNextStep(
  hosts: readonly MigrationHost[],
  publishers: string,
  problems: readonly string[],
): string | undefined {
  const unmigrated = hosts.filter(({ state }) => state === "unmigrated");
  if (unmigrated.length > 0) {
    const order = unmigrated.some(({ role }) => role === "master") ? ", masters first" : "";
    return `run \`dcos-net migrate apply\` on ${formatCount(unmigrated.length, "unmigrated host")}${order}`;
  }
  if (problems.length > 0 || hosts.some((host) => host.blocksFinish || host.problems.length > 0))
    return "resolve the reported problems";
  return publishers === "on" ? "run `dcos-net migrate finish`" : undefined;
}
