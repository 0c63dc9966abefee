import type { MarathonApp } from "../../../inventory/adapters/mesos/marathon-apps.ts";

/** Two application versions. */
export const V1 = "2024-01-01T00:00:00.000Z";
export const V2 = "2024-02-01T00:00:00.000Z";

/** Health results as Marathon reports them. */
export const PASSING = { healthCheckResults: [{ alive: true, consecutiveFailures: 0 }] };
export const IN_GRACE_PERIOD = { healthCheckResults: [{ alive: false, consecutiveFailures: 0 }] };
export const FAILING = { healthCheckResults: [{ alive: false, consecutiveFailures: 2 }] };

export type MarathonTask = NonNullable<MarathonApp["tasks"]>[number];

/** Returns a running task that is identified by its port. */
export function marathonTask(port: number, more: object = {}, app = "shop"): MarathonTask {
  const id = `${app}.instance-${String(port).padStart(8, "0")}-7d0c-11ee-9a52-7f1d3c2b6a90._app.1`;
  const task = { id, host: "127.0.0.1", ports: [port], state: "TASK_RUNNING", version: V1, ...more };
  return task;
}

export function healthChecks(protocol = "HTTP", path = "/health"): { readonly healthChecks: { protocol: string }[] } {
  const check = { protocol, path, portIndex: 0, intervalSeconds: 60 };
  return { healthChecks: [check] };
}

/** Returns the application `/shop` with the hostname `shop.example`, without a service port or checks. */
export function marathonApp(tasks: readonly MarathonTask[], more: object = {}): MarathonApp {
  const labels = { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: "shop.example" };
  const app = { id: "/shop", version: V1, instances: tasks.length, portDefinitions: [{ port: 0 }], labels, tasks };
  return { ...app, ...more };
}
