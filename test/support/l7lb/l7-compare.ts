import { tasksOfApp } from "../../../inventory/adapters/mesos/marathon-apps.ts";
import type { L7Answer, L7Case, L7Request } from "./l7-case.ts";

/** Returns one string per distinct response. Each lists the servers that gave this response in any attempt. */
export function kindsOf(answers: readonly L7Answer[], nameOf: (server: string) => string): string[] {
  const kinds = new Map<
    string,
    { readonly answer: object; readonly servers: Set<string>; readonly apps: Set<string> }
  >();
  for (const { servers = [], app = [], headers = {}, seen, ...answer } of answers) {
    const plain = {
      ...answer,
      headers: sorted(headers),
      ...(seen && { seen: { ...seen, headers: sorted(seen.headers) } }),
    };
    const key = JSON.stringify(plain);
    const kind = kinds.get(key) ?? { answer: plain, servers: new Set(), apps: new Set() };
    for (const server of servers) kind.servers.add(nameOf(server));
    for (const each of [app].flat()) kind.apps.add(each);
    kinds.set(key, kind);
  }
  return [...kinds.values()]
    .map(({ answer, servers, apps }) => {
      return JSON.stringify(sorted({ ...answer, apps: [...apps].sort(), servers: [...servers].sort() }));
    })
    .sort();
}

/** Returns the distinct recorded responses to a request. */
export function recordedKinds(each: L7Case, { answer, answers = answer ? [answer] : [] }: L7Request): string[] {
  const names = namesOf(each);
  return kindsOf(answers, (server) => names.get(server) ?? server);
}

/** Maps every possible backend endpoint to its task and port. */
function namesOf({ apps }: L7Case): Map<string, string> {
  const names = new Map<string, string>();
  for (const task of apps.flatMap((app) => tasksOfApp(app))) {
    for (const [index, { host, container }] of task.ports.entries()) {
      const own = task.addresses.map(({ address }) => `${address}:${container}`);
      const mapped = task.agent.addresses.map((address) => `${address}:${host ?? container}`);
      for (const endpoint of [...own, ...mapped]) if (!names.has(endpoint)) names.set(endpoint, `${task.id}/${index}`);
    }
  }
  return names;
}

/** Normalizes headers. Cookies contain server names, which differ between load balancers. */
function sorted(headers: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
  const entries = Object.entries(headers).map(([name, value]) => {
    return [name, name === "set-cookie" ? String(value).replace(/=[0-9a-f]+/, "=…") : value] as const;
  });
  return Object.fromEntries(entries.sort(([a], [b]) => (a < b ? -1 : 1)));
}
