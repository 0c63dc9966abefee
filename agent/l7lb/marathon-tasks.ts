import { lookup } from "node:dns/promises";
import type { LocalFacts } from "../../cluster/local-facts.ts";
import { createPublishingSink } from "../../facts/publish-source.ts";
import { type MarathonApp, tasksOfApp } from "../../facts/sources/marathon-apps.ts";
import type { Task } from "../../facts/task.ts";
import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";

/** Returns a function that publishes the tasks of Marathon's applications. Use it if there is no other task source. */
export function createTaskPublisher(
  publisher: LocalFacts["publisher"],
  log: Log,
): (apps: readonly unknown[]) => Promise<void> {
  const sink = createPublishingSink(publisher, (error) => log.warn("task left out", { problem: error.message }));
  const addresses = new Map<string, string>();
  return async (apps) => {
    const all = apps as readonly MarathonApp[];
    const hosts = new Set(all.flatMap(({ tasks }) => (tasks ?? []).map(({ host }) => host)));
    await Promise.all([...hosts].map((host) => resolveHost(host, addresses)));
    sink.replace(all.flatMap((app) => readAppTasks(app, addresses, log)));
  };
}

/** Keeps the last known address if the lookup fails. */
async function resolveHost(host: string, addresses: Map<string, string>): Promise<void> {
  const found = await lookup(host).catch(() => undefined);
  if (found !== undefined) addresses.set(host, found.address);
}

/** Returns an application's tasks. A malformed application is logged and skipped, so other applications still work. */
function readAppTasks(app: MarathonApp, addresses: ReadonlyMap<string, string>, log: Log): Task[] {
  try {
    return tasksOfApp(app, (host) => addresses.get(host));
  } catch (error) {
    log.warn("application left out", { id: String(app?.id).slice(0, 200), problem: messageOf(error) });
    return [];
  }
}
