import { PROTOCOL } from "../../../cluster/membership/protocol.ts";
import type {
  AssignmentFact,
  CertificateFact,
  Fact,
  NodeAuthority,
  NodeFact,
  StatusFact,
  TaskFact,
  VipFact,
} from "../../../facts/fact.ts";
import { register } from "../../../facts/inventory/registrations.ts";
import type { FactChange } from "../../../facts/view.ts";
import { vipKey } from "../../../facts/vip-key.ts";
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

export function taskFact(owner: string, body: Task, version = 1, observedAt = 1000): TaskFact {
  return { kind: "task", owner, key: keyOfTask(body), version, observedAt, body };
}

/** Returns a task as the inventory registers it. */
export function registeredTask(body: Task) {
  return register(taskFact("n1", body));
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
      wish: { allocateSubnet: true, mesosBridge: true, dockerBridge: false },
      versions: { "dcos-net": "0.1.0" },
      protocol: PROTOCOL,
      speaks: { agents: [], ...authority },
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
