import type { DiscoveryPort, TaskAgent, TaskPort } from "../task.ts";

/** The local node, as recorded in tasks from local sources. */
export type LocalAgent = TaskAgent;

/** Returns a node-specific framework ID, so that equal task IDs on different nodes do not collide. */
export function localFrameworkId(source: string, agent: LocalAgent, name: string): string {
  return `${source}.${agent.id}.${name}`;
}

/** Derives SRV ports for a task without discovery information. Prefers the host port if one is mapped. */
export function publishedPorts(ports: readonly TaskPort[]): DiscoveryPort[] {
  const published: DiscoveryPort[] = [];
  for (const { protocol, host, container, name } of ports) {
    const number = host ?? container;
    if (number === undefined) continue;
    const scope = host === undefined ? ("container" as const) : ("host" as const);
    published.push(name === undefined ? { protocol, number, scope } : { protocol, number, scope, name });
  }
  return published;
}

/** Returns the distinct host ports in ascending order. */
export function nodePorts(ports: readonly TaskPort[]): number[] {
  if (ports.every(({ host }) => host === undefined)) return [];
  return [...new Set(ports.flatMap(({ host }) => host ?? []))].sort((a, b) => a - b);
}
