import type { AttachmentFact, Fact, LocalEndpointFact, TaskFact } from "../../../facts/fact.ts";
import { FactView } from "../../../facts/view.ts";
import type { ContainerReport } from "../../../inventory/container.ts";
import type { Task } from "../../../inventory/task.ts";
import { endpointFact } from "./endpoints.ts";
import { assignmentFact, nodeFact, sampleTask, taskFact } from "./facts.ts";

/** Returns the view of node n1. Nodes n1 and n2 have the addresses 10.0.0.1 and 10.0.0.2, and the overlay 9.0.0.0/8. */
export function viewWith(...facts: readonly Fact[]): FactView {
  const view = new FactView("n1");
  const nodes = [1, 2].flatMap((number) => {
    const node = nodeFact(`n${number}`);
    const body = { ...node.body, name: `host${number}`, addresses: [`10.0.0.${number}`] };
    return [{ ...node, body }, assignmentFact("n1", `n${number}`, 1, number)];
  });
  view.apply([...nodes, ...facts].map((fact) => ({ type: "put", fact })));
  return view;
}

export function containerFact(owner: string, name: string, address: string, fields: Partial<ContainerReport> = {}) {
  const fact = endpointFact(owner, name, { overlay: "dcos", addresses: [address] });
  const body = { ...fact.body, ...fields } as typeof fact.body;
  return { ...fact, key: `${owner}~${body.id}`, body };
}

export function composeFact(owner: string, project: string, service: string, address: string, id: string) {
  const labels = { "com.docker.compose.project": project, "com.docker.compose.service": service };
  return containerFact(owner, `${project}-${service}-1`, address, { id, identity: { labels } });
}

export function localContainerFact(owner: string, name: string, address: string, id = name): LocalEndpointFact {
  const body = { id, name, networks: [{ network: "back", addresses: [address], aliases: [] }] };
  return { kind: "local-endpoint", owner, key: `${owner}~${id}`, version: 1, observedAt: 1000, body };
}

export function attachmentFact(owner: string, id: string, ...addresses: readonly string[]): AttachmentFact {
  const body = { id, framework: "cni", name: id, addresses };
  return { kind: "attachment", owner, key: id, version: 1, observedAt: 1000, body };
}

/** Returns a task that a local source of node `owner` reports. */
export function localTaskFact(owner: string, source: string, framework: string, fields: Partial<Task>): TaskFact {
  const agent = { id: owner, addresses: [`10.0.0.${owner.slice(1)}`] };
  const runtime = source === "docker" ? "docker" : "other";
  const ids = { framework: { id: `${source}.${owner}.${framework}`, name: framework }, agent };
  return taskFact(owner, sampleTask({ ...ids, runtime, ...fields }));
}
