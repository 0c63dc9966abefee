import { type Reach, type Route, selectReach } from "../inventory/reach.ts";
import { discoveryName, type Task, type TaskPort } from "../inventory/task.ts";
import { memoLast, sameItems } from "../lib/collections/memo.ts";
import { dcosFragment, dcosLabel } from "../lib/dcos/label.ts";
import { VIP_ZONE } from "../lib/dcos/names.ts";
import { isUnder, LABEL_BYTES, type Name, replaceSuffix } from "./name.ts";
import { addressData, type DnsRecord, type RecordData } from "./record.ts";
import { reverseName } from "./reverse.ts";
import { agentSuffix, taskHash } from "./zbase32.ts";

/** TTL in seconds. It is short because tasks can move within seconds. */
const TTL = 5;
const DIRECTORY = "thisdcos.directory";
const DCOS = `dcos.${DIRECTORY}`;
const MESOS = `mesos.${DIRECTORY}`;
const THIS_NODE = `thisnode.${DIRECTORY}`;

/** A named virtual IP. */
export interface NamedVip {
  /** The part of the VIP label before the last `:`. */
  readonly label: string;
  /** Framework name of the backend tasks. */
  readonly framework: string;
  /** At most one canonical address per family. */
  readonly addresses: readonly string[];
}

/** Addresses for cluster-wide names, in canonical form. */
export interface Cluster {
  /** At most one address per family for each master. */
  readonly masters: readonly string[];
  /** Addresses of the leading master. */
  readonly leader: readonly string[];
  /** This node's addresses. */
  readonly node: readonly string[];
  /** This node's public addresses. */
  readonly publicNode: readonly string[];
}

export interface NamedNode {
  /** Host name. */
  readonly name: string;
  /** Addresses in canonical form. */
  readonly addresses: readonly string[];
}

/** An alias that the operator defines. */
export interface CustomAlias {
  readonly name: Name;
  readonly target: Name;
}

/** The input to a naming rule. */
export type Subject =
  | { readonly kind: "fixed" }
  | { readonly kind: "cluster"; readonly cluster: Cluster }
  | { readonly kind: "node"; readonly node: NamedNode }
  | { readonly kind: "task"; readonly task: Task; readonly isAlias?: boolean | undefined }
  | { readonly kind: "vip"; readonly vip: NamedVip }
  | { readonly kind: "mesos"; readonly record: DnsRecord; readonly domain: Name }
  | { readonly kind: "custom"; readonly alias: CustomAlias };

type SubjectOf<K extends Subject["kind"]> = Extract<Subject, { kind: K }>;

/** Generates the records for one name pattern. */
export interface NamingRule {
  /** Identifies the rule in traces and tests. */
  readonly id: string;
  readonly kind: Subject["kind"];
  /** The pattern for display, with placeholders in angle brackets. */
  readonly form: string;
  readonly records: (subject: Subject) => readonly DnsRecord[];
}

function defineRule<K extends Subject["kind"]>(
  id: string,
  kind: K,
  form: string,
  records: (subject: SubjectOf<K>) => readonly DnsRecord[],
): NamingRule {
  return { id, kind, form, records: (subject) => (isKind(subject, kind) ? records(subject) : []) };
}

function isKind<K extends Subject["kind"]>(subject: Subject, kind: K): subject is SubjectOf<K> {
  return subject.kind === kind;
}

/** A task has names for its node address, its container address and the address that clients should use. */
const KINDS: Readonly<Record<"agentip" | "containerip" | "autoip", Route>> = {
  agentip: "node",
  containerip: "container",
  autoip: "task",
};

type Kind = keyof typeof KINDS;

/** All name patterns. Each rule needs an example in naming.test.ts. */
export const NAMING_RULES: readonly NamingRule[] = [
  defineRule("ready", "fixed", "ready.spartan", () => buildAddressRecords("ready.spartan", ["127.0.0.1"])),
  defineRule("name-server", "fixed", "ns.spartan", () =>
    buildAddressRecords("ns.spartan", ["198.51.100.1", "fd01:d::c633:6401"]),
  ),
  defineRule("localhost", "fixed", "localhost", () => buildAddressRecords("localhost", ["127.0.0.1", "::1"])),
  defineRule("zk", "cluster", "zk-<1…5>.zk", ({ cluster }) => buildZooKeeperRecords(cluster.masters)),
  defineRule("leader", "cluster", `leader.${DCOS}`, ({ cluster }) =>
    buildAddressRecords(`leader.${DCOS}`, cluster.leader),
  ),
  defineRule("master", "cluster", `master.${DCOS}`, ({ cluster }) =>
    buildAddressRecords(`master.${DCOS}`, cluster.masters),
  ),
  defineRule("thisnode", "cluster", THIS_NODE, ({ cluster }) => buildAddressRecords(THIS_NODE, cluster.node)),
  defineRule("public-thisnode", "cluster", `public.${THIS_NODE}`, ({ cluster }) =>
    buildAddressRecords(`public.${THIS_NODE}`, cluster.publicNode),
  ),
  defineRule("node", "node", `<host name>.node.${DCOS}`, ({ node }) => buildNodeRecords(node)),
  defineRule("node-reverse", "node", "<address>.in-addr.arpa", ({ node }) =>
    buildNodeRecords(node).flatMap(({ name, data }) => ("address" in data ? [buildPtrRecord(data.address, name)] : [])),
  ),
  ...(["agentip", "containerip", "autoip"] as const).flatMap(buildTaskRules),
  defineRule("container-reverse", "task", "<address>.in-addr.arpa", ({ task, isAlias }) =>
    isAlias ? [] : buildContainerPtrRecords(task),
  ),
  defineRule("vip", "vip", `<name>.<framework>.${VIP_ZONE}`, ({ vip }) =>
    buildAddressRecords(vipName(vip), vip.addresses),
  ),
  defineRule("vip-reverse", "vip", "<address>.in-addr.arpa", ({ vip }) =>
    vip.addresses.map((address) => buildPtrRecord(address, vipName(vip))),
  ),
  defineRule("mesos", "mesos", `<Mesos-DNS name>.${MESOS}`, ({ record, domain }) => copyMesosRecord(record, domain)),
  defineRule("custom", "custom", `<name>.${DIRECTORY}`, ({ alias: { name, target } }) => [
    { name, ttl: TTL, data: { type: "CNAME", target } },
  ]),
];

const RULES_BY_KIND = Map.groupBy(NAMING_RULES, ({ kind }) => kind);

/** All records of a subject. */
export function generateRecords(subject: Subject): DnsRecord[] {
  const all: DnsRecord[] = [];
  for (const rule of RULES_BY_KIND.get(subject.kind) ?? [])
    for (const record of rule.records(subject)) all.push(record);
  return all;
}

/**
 * Returns the domain aliases that DC/OS defines in dcos_dns_router. The optional `clusterId` is the cluster's public
 * key in z-base-32.
 */
export function buildDomainAliases(clusterId?: string): { readonly from: Name; readonly to: Name }[] {
  return [
    { from: `dclb.${DIRECTORY}`, to: VIP_ZONE },
    { from: "dclb.thisdcos.global", to: VIP_ZONE },
    { from: "thisdcos.global", to: DIRECTORY },
    ...(clusterId === undefined
      ? []
      : [
          { from: `dclb.${clusterId}.dcos.directory`, to: VIP_ZONE },
          { from: `${clusterId}.dcos.directory`, to: DIRECTORY },
        ]),
  ];
}

/** Zones that every node serves. `thisdcos.directory` is included so that cluster names are never forwarded. */
export const LOCAL_ZONES: readonly Name[] = ["spartan", "localhost", "zk", DIRECTORY, DCOS, MESOS, VIP_ZONE, THIS_NODE];

function buildTaskRules(kind: Kind): NamingRule[] {
  const zone = `${kind}.${DCOS}`;
  return [
    defineRule(kind, "task", `<task>.<framework>.${zone}`, ({ task }) => buildTaskAddressRecords(task, kind)),
    defineRule(`${kind}-service`, "task", `[_<port>.]_<task>._<protocol>.<framework>.${zone}`, ({ task }) =>
      buildTaskSrvRecords(task, kind),
    ),
  ];
}

/** Sanitizes the hostname like a task name: invalid characters are dropped and dots become dashes. */
function buildNodeRecords({ name, addresses: list }: NamedNode): DnsRecord[] {
  const label = dcosLabel(name);
  return label === "" ? [] : buildAddressRecords(`${label}.node.${DCOS}`, list);
}

/**
 * A running task gets two names: a name that all its instances share, and a name for this instance. The task's SRV
 * records point to the instance name.
 */
function buildTaskAddressRecords(task: Task, kind: Kind): DnsRecord[] {
  if (task.state !== "running") return [];
  const { shared, instance, addresses } = namesOf(task)[kind];
  const records = buildAddressRecords(shared, addresses);
  for (const address of addresses) records.push(buildAddressRecord(instance, address));
  return records;
}

function buildTaskSrvRecords(task: Task, kind: Kind): DnsRecord[] {
  if (task.state !== "running") return [];
  const names = namesOf(task);
  const { domain, instance: name, addresses: all } = names[kind];
  const records: DnsRecord[] = [];
  for (const [index, port] of task.ports.entries()) {
    const { addresses, port: number } = selectNamed(task, port, kind);
    if (number === undefined || addresses.length === 0) continue;
    // A port that is served on only some of the task's networks needs a target of its own.
    const target = sameItems(addresses, all) ? name : `port${index}.${name}`;
    if (target !== name) records.push(...buildAddressRecords(target, addresses));
    const service = `${serviceLabel(names.sharedLabel)}._${port.protocol}.${domain}`;
    const data: RecordData = { type: "SRV", priority: 1, weight: 1, port: number, target };
    records.push({ name: service, ttl: TTL, data });
    if (port.name !== undefined)
      records.push({ name: `${serviceLabel(dcosLabel(port.name))}.${service}`, ttl: TTL, data });
  }
  return records;
}

/** As in DC/OS, `containerip` names have addresses that only the task's node can reach, except for host-local ones. */
function selectNamed(task: Task, port: TaskPort | undefined, kind: Kind): Reach {
  const reach = selectReach(task, port, KINDS[kind]);
  if (!task.addresses.some(({ isHostLocal }) => isHostLocal)) return reach;
  const hidden = task.addresses.flatMap(({ address, isHostLocal }) => (isHostLocal ? address : []));
  return { ...reach, addresses: reach.addresses.filter((address) => !hidden.includes(address)) };
}

/** Returns the address names that a task shares with the other tasks of its name. */
export function listSharedNames(task: Task): Name[] {
  const { agentip, containerip, autoip } = namesOf(task);
  return [agentip.shared, containerip.shared, autoip.shared];
}

/** Returns true if a name of a task belongs to that instance alone. */
export function isInstanceName(task: Task, name: Name): boolean {
  return name.split(".", 2).includes(namesOf(task).instanceLabel);
}

/** A task's names of one kind, and their addresses. */
interface KindNames {
  /** The parent of both names. */
  readonly domain: Name;
  readonly shared: Name;
  readonly instance: Name;
  readonly addresses: readonly string[];
}

interface TaskNames extends Readonly<Record<Kind, KindNames>> {
  readonly task: Task;
  readonly sharedLabel: string;
  readonly instanceLabel: string;
}

/** Caches the last task's names, which seven consecutive rules need. */
let lastNames: TaskNames | undefined;

function namesOf(task: Task): TaskNames {
  if (lastNames?.task !== task) lastNames = buildTaskNames(task);
  return lastNames;
}

function buildTaskNames(task: Task): TaskNames {
  const sharedLabel = dcosLabel(discoveryName(task));
  const instanceLabel = buildInstanceLabel(task, sharedLabel);
  const domains = buildDomains(task.framework.name);
  const build = (kind: Kind): KindNames => {
    const domain = domains[kind];
    const { addresses } = selectNamed(task, undefined, kind);
    return { domain, shared: `${sharedLabel}.${domain}`, instance: `${instanceLabel}.${domain}`, addresses };
  };
  return {
    task,
    sharedLabel,
    instanceLabel,
    agentip: build("agentip"),
    containerip: build("containerip"),
    autoip: build("autoip"),
  };
}

const buildDomains = memoLast((framework: string): Readonly<Record<Kind, Name>> => {
  const build = (kind: Kind): Name => `${dcosLabel(framework)}.${kind}.${DCOS}`;
  return { agentip: build("agentip"), containerip: build("containerip"), autoip: build("autoip") };
});

/** Joins the task name, task ID hash and agent suffix as Mesos-DNS does. Truncates the task name to fit. */
function buildInstanceLabel(task: Task, shared: string): string {
  const agent = dcosLabel(agentSuffix(task.agent.id)).slice(0, 16);
  const end = `-${taskHash(task.id)}${agent === "" ? "" : `-${agent}`}`;
  const label = `${shared.slice(0, LABEL_BYTES - end.length)}${end}`;
  return shared === "" || end.endsWith("-") ? label.replace(/^-+|-+$/g, "") : label;
}

/** Adds the leading underscore of an SRV name to a label. */
function serviceLabel(label: string): string {
  return `_${label.slice(0, LABEL_BYTES - 1)}`;
}

/** Only container mode gets PTR records. Bridge addresses are not unique, and host addresses belong to the node. */
export function buildContainerPtrRecords(task: Task): DnsRecord[] {
  if (task.state !== "running" || task.mode !== "container") return [];
  const { instance } = namesOf(task).containerip;
  const unique = task.addresses.filter(({ path }) => path !== "conflict");
  return unique.map(({ address }) => buildPtrRecord(address, instance));
}

function vipName({ label, framework }: NamedVip): Name {
  return [dcosFragment(label), dcosFragment(framework), VIP_ZONE].filter((part) => part !== "").join(".");
}

/** Generates the names `zk-1.zk` to `zk-5.zk`. If there are fewer than five masters, their addresses repeat. */
function buildZooKeeperRecords(masters: readonly string[]): DnsRecord[] {
  const first = masters.slice(0, 5);
  return [1, 2, 3, 4, 5].flatMap((number) => {
    const address = first[(number - 1) % Math.max(1, first.length)];
    return address === undefined ? [] : buildAddressRecords(`zk-${number}.zk`, [address]);
  });
}

function copyMesosRecord({ name, data }: DnsRecord, domain: Name): DnsRecord[] {
  if (!isUnder(name, domain) || name === domain) return [];
  if (data.type !== "SRV") return [{ name: replaceSuffix(name, domain, MESOS), ttl: TTL, data }];
  const target = isUnder(data.target, domain) ? replaceSuffix(data.target, domain, MESOS) : data.target;
  const copy: RecordData = { type: "SRV", priority: 1, weight: 1, port: data.port, target };
  return [{ name: replaceSuffix(name, domain, MESOS), ttl: TTL, data: copy }];
}

function buildAddressRecords(name: Name, list: readonly string[]): DnsRecord[] {
  return list.map((address) => buildAddressRecord(name, address));
}

function buildAddressRecord(name: Name, address: string): DnsRecord {
  return { name, ttl: TTL, data: addressData(address) };
}

function buildPtrRecord(address: string, target: Name): DnsRecord {
  return { name: reverseName(address), ttl: TTL, data: { type: "PTR", target } };
}
