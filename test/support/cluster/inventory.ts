import type { Fact, WorkloadFact } from "../../../facts/fact.ts";
import { FactView } from "../../../facts/view.ts";
import type { ContainerReport } from "../../../inventory/container.ts";
import { nameLease } from "../../../inventory/local/names.ts";
import type { Lease } from "../../../inventory/local/workloads.ts";
import type { Task } from "../../../inventory/task.ts";
import { endpointFact, withContainer } from "./endpoints.ts";
import { assignmentFact, joinFacts, nodeFact, sampleTask, taskFact, workloadFact } from "./facts.ts";

/** Returns the view of node n1. Nodes n1 and n2 have the addresses 10.0.0.1 and 10.0.0.2, and the overlay 9.0.0.0/8. */
export function viewWith(...facts: readonly Fact[]): FactView {
  const view = new FactView("n1");
  const nodes = [1, 2].flatMap((number) => {
    const node = nodeFact(`n${number}`);
    const body = { ...node.body, name: `host${number}`, addresses: [`10.0.0.${number}`] };
    return [{ ...node, body }, assignmentFact("n1", `n${number}`, 1, number)];
  });
  view.apply([...nodes, ...joinFacts(...facts)].map((fact) => ({ type: "put", fact })));
  return view;
}

export function containerFact(owner: string, name: string, address: string, fields: Partial<ContainerReport> = {}) {
  return withContainer(endpointFact(owner, name, { overlay: "dcos", addresses: [address] }), fields);
}

export function composeFact(owner: string, project: string, service: string, address: string, id: string) {
  const labels = { "com.docker.compose.project": project, "com.docker.compose.service": service };
  return containerFact(owner, `${project}-${service}-1`, address, { id, identity: { labels } });
}

export function localContainerFact(owner: string, name: string, address: string, id = name): WorkloadFact {
  const networks = [{ network: "back", addresses: [address], aliases: [] }];
  return workloadFact(owner, { container: { id, name, networks } });
}

/** Returns the lease of a CNI container that no runtime reports. */
export function unreportedLease(id: string, ...addresses: readonly string[]): Lease {
  return { names: nameLease(id, { framework: "cni", name: id }), isUnreported: true, addresses };
}

/** Returns a lease that adds parts to a reported workload. */
export function addedLease(parts: Partial<Lease>): Lease {
  return { names: nameLease("owner", { framework: "marathon", name: "app" }), addresses: [], ...parts };
}

export function attachmentFact(owner: string, id: string, ...addresses: readonly string[]): WorkloadFact {
  return workloadFact(owner, { leases: { [`cni.${id}`]: unreportedLease(id, ...addresses) } });
}

/** Returns a task that a local source of node `owner` reports. */
export function localTaskFact(owner: string, source: string, framework: string, fields: Partial<Task>): WorkloadFact {
  const agent = { id: owner, addresses: [`10.0.0.${owner.slice(1)}`] };
  const runtime = source === "docker" ? "docker" : "other";
  const ids = { framework: { id: `${source}.${owner}.${framework}`, name: framework }, agent };
  return taskFact(owner, sampleTask({ ...ids, runtime, ...fields }));
}
