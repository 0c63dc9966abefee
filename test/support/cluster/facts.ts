import { PROTOCOL } from "../../../cluster/membership/protocol.ts";
import type {
  AssignmentFact,
  CertificateFact,
  Fact,
  NodeAuthority,
  NodeFact,
  StatusFact,
  VipFact,
  WorkloadFact,
} from "../../../facts/fact.ts";
import { factName } from "../../../facts/fact.ts";
import type { FactChange } from "../../../facts/view.ts";
import { vipKey } from "../../../facts/vip-key.ts";
import type { ContainerReport } from "../../../inventory/container.ts";
import type { RecordPublisher } from "../../../inventory/local/reporter.ts";
import { type Lease, LocalWorkloads } from "../../../inventory/local/workloads.ts";
import { register } from "../../../inventory/merged/registrations.ts";
import { keyOfRecord, type WorkloadRecord } from "../../../inventory/record.ts";
import { keyOfTask, type Task } from "../../../inventory/task.ts";

/** Returns a running `marathon` task on Mesos agent `S0`, with the given overrides. */
export function sampleTask(overrides: Partial<Task> = {}): Task {
  return {
    id: "app.1",
    framework: { id: "F-0000", name: "marathon" },
    name: "app",
    agent: { id: "S0", addresses: ["10.0.0.1"] },
    addresses: [{ address: "9.0.1.6", network: "dcos" }],
    mode: "container",
    runtime: "mesos",
    ports: [{ protocol: "tcp", container: 80, name: "http", vips: ["/app:80"] }],
    agentPorts: [],
    state: "running",
    health: "unknown",
    observer: "node",
    ...overrides,
  };
}

/** Indexes tasks by identity. The last duplicate wins. */
export function taskMap(tasks: readonly Task[]): Map<string, Task> {
  return new Map(tasks.map((task) => [keyOfTask(task), task]));
}

export interface WorkloadParts {
  readonly tasks?: readonly Task[];
  readonly container?: ContainerReport | undefined;
  /** By the workload's local ID. */
  readonly leases?: Readonly<Record<string, Lease>>;
}

/** Returns the record that `owner` publishes for these parts of one workload. */
export function workloadFact(owner: string, parts: WorkloadParts, version = 1, observedAt = 1000): WorkloadFact {
  const records = new Map<string, WorkloadRecord>();
  const workloads = new LocalWorkloads({
    put: (id, record) => void records.set(id, record),
    remove: (id) => void records.delete(id),
    check() {},
  });
  for (const task of parts.tasks ?? []) workloads.putTask(keyOfTask(task), task);
  if (parts.container !== undefined) workloads.putContainer(parts.container);
  if (parts.leases !== undefined) workloads.setLeases(new Map(Object.entries(parts.leases)));
  const [body] = records.values();
  if (body === undefined || records.size > 1) throw new Error(`the parts make ${records.size} workloads`);
  return { kind: "workload", owner, key: keyOfRecord(body, owner), version, observedAt, body };
}

/** Returns the record of a workload that has only this task. */
export function taskFact(owner: string, task: Task, version = 1, observedAt = 1000): WorkloadFact {
  return workloadFact(owner, { tasks: [task] }, version, observedAt);
}

/** Joins the records that have the tasks and the container of one workload, as their owner would. */
export function joinFacts(...facts: readonly Fact[]): Fact[] {
  const groups = Map.groupBy(facts, (fact) => `${fact.owner} ${factName(fact)}`);
  return [...groups.values()].flatMap((group) => {
    const records = group.filter((fact) => fact.kind === "workload");
    const last = records.at(-1);
    if (last === undefined || records.length === 1) return group;
    const tasks = records.flatMap(({ body }) => body.tasks);
    const container = records.findLast(({ body }) => body.container)?.body.container;
    return workloadFact(last.owner, { tasks, container }, last.version, last.observedAt);
  });
}

/** Returns a record's first task. */
export function taskOf(fact: Fact): Task {
  const task = fact.kind === "workload" ? fact.body.tasks[0] : undefined;
  if (task === undefined) throw new Error(`${factName(fact)} has no task`);
  return task;
}

/** Returns a task as the inventory registers it. */
export function registeredTask(task: Task, owner = "n1") {
  return register(taskFact(owner, task), task);
}

/** Publishes a task at once, as a source would. */
export function publishTask(publisher: RecordPublisher, task: Task): void {
  publisher.workloads.putTask(keyOfTask(task), task);
  publisher.flush();
}

export function withdrawTask(publisher: RecordPublisher, task: Task): void {
  publisher.workloads.removeTask(keyOfTask(task));
  publisher.flush();
}

export function publishContainer(publisher: RecordPublisher, container: ContainerReport): void {
  publisher.workloads.putContainer(container);
  publisher.flush();
}

/** Returns the node fact of `owner`, with the given authority. */
export function nodeFact(owner: string, authority: Partial<NodeAuthority> = {}, version = 1): NodeFact {
  return {
    kind: "node",
    owner,
    key: owner,
    version,
    observedAt: 1000,
    body: {
      name: `${owner}.example`,
      role: "agent",
      addresses: ["10.0.0.1"],
      allocationRequest: { allocateSubnet: true, mesosBridge: true, dockerBridge: false },
      versions: { "dcos-net": "0.1.0" },
      protocol: PROTOCOL,
      authority: { agents: [], ...authority },
    },
  };
}

/** Returns an assignment by leader `owner` of subnet 9.0.<number>.0/24 in overlay `dcos` to `node`. */
export function assignmentFact(owner: string, node: string, epoch: number, number = 1): AssignmentFact {
  return {
    kind: "assignment",
    owner,
    key: node,
    version: epoch,
    observedAt: 1000,
    body: {
      node,
      epoch,
      vtep: { vni: 1024, port: 64_000, ip: `44.128.0.${number}/20`, mac: "70:b3:d5:80:00:01" },
      overlays: [
        {
          name: "dcos",
          range: { subnet: "9.0.0.0/8", prefix: 24 },
          subnet: `9.0.${number}.0/24`,
          isolated: false,
          enabled: true,
          mesosBridge: true,
          dockerBridge: true,
        },
      ],
    },
  };
}

export function statusFact(owner: string, overlay: string, version = 1): StatusFact {
  return { kind: "status", owner, key: overlay, version, observedAt: 1000, body: { overlay, state: "ok" } };
}

/** Returns a claim by node `owner` for a named virtual IP's address. */
export function vipFact(owner: string, name: string, address: string, since = 1000, version = 1): VipFact {
  const body = { name, address, since };
  return { kind: "vip", owner, key: vipKey(body), version, observedAt: 1000, body };
}

/** Returns the change that shows a drain in a view. With `isRemoved`, the change cancels the drain. */
export function drainChange(owner: string, target: "node" | "task", id: string, since = 1000) {
  const drain = { owner, key: `${target}/${id}`, body: { target, id, since } };
  return { type: "drain", drain } as const satisfies FactChange;
}

/** Returns the fact for a certificate that `owner` holds, including an earlier rejection. */
export function certificateFact(owner: string, name: string, version = 1): CertificateFact {
  const has = { fingerprint: "AB".repeat(20), from: 1000, until: 2000 };
  const refusal = { said: "not found", times: 2, until: 900 };
  const body = { name, server: "acme.example", asking: 950, answers: ["token.thumbprint"], has, refusal };
  return { kind: "certificate", owner, key: name, version, observedAt: 1000, body };
}

/** Returns a wrapper that adds a fact's key to `reads` whenever the fact is accessed. */
export function trackReads(reads: Set<string>): (fact: Fact) => Fact {
  return (fact) =>
    new Proxy(fact, {
      get(target, name, receiver) {
        reads.add(target.key);
        return Reflect.get(target, name, receiver);
      },
    });
}

/** Returns an assignment that defines these overlay ranges for the inventory of `node`. */
export function overlaysFact(
  node: string,
  ranges: Readonly<Record<string, readonly string[]>> = { dcos: ["9.0.0.0/8", "fd01::/16"], closed: ["10.255.0.0/16"] },
): AssignmentFact {
  const fact = assignmentFact("leader", node, 1);
  const overlays = Object.entries(ranges).map(([name, [v4, v6]]) => ({
    name,
    ...(v4 !== undefined && { range: { subnet: v4, prefix: 24 } }),
    ...(v6 !== undefined && { range6: { subnet: v6, prefix: 80 } }),
    isolated: false,
    enabled: true,
    mesosBridge: true,
    dockerBridge: true,
  }));
  return { ...fact, body: { ...fact.body, overlays } };
}
