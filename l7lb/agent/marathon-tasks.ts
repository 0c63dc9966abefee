import { lookup } from "node:dns/promises";
import type { FeatureContext } from "../../agent/feature.ts";
import type { LocalFacts } from "../../cluster/view/local-facts.ts";
import { type MarathonApp, tasksOfApp } from "../../inventory/adapters/mesos/marathon-apps.ts";
import { createPublishingSink, type PublishingSink } from "../../inventory/local/sink.ts";
import type { Task } from "../../inventory/task.ts";
import { messageOf } from "../../lib/error.ts";
import { readArray, readString } from "../../lib/formats/lenient-json.ts";
import { jsonObject } from "../../lib/formats/schema.ts";
import type { Log } from "../../lib/log.ts";
import { ProblemRegistry } from "../../lib/scheduling/problems.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import type { PoolProblem } from "../report.ts";
import { HostAddresses } from "./marathon-hosts.ts";

export interface MarathonTasksDependencies extends Pick<FeatureContext, "config" | "files" | "log" | "clock"> {
  readonly publisher: LocalFacts["publisher"];
  /** Called when the address of a Mesos agent changes, so that the tasks must be published again. */
  readonly onStale: () => void;
}

/** Publishes the tasks of Marathon's applications. Use it if there is no other task source. */
export class MarathonTasks {
  readonly #log: Log;
  readonly #sink: PublishingSink;
  readonly #hosts: HostAddresses;
  #hostByTask = new Map<string, string>();
  readonly #problems = new ProblemRegistry<PoolProblem>(({ object, problem }) => `${object} ${problem}`);

  constructor({ config, files, log, clock, publisher, onStale }: MarathonTasksDependencies) {
    this.#log = log;
    this.#sink = createPublishingSink(publisher, (error) => log.warn("task left out", { problem: error.message }));
    const directory = `${config.state_dir}/l7`;
    const file = new StateFile(files, `${directory}/marathon-hosts.json`, { schema: jsonObject });
    this.#hosts = new HostAddresses({
      clock,
      lookup: lookUpHost,
      onChange: onStale,
      saved: file.tryRead() ?? {},
      save(addresses) {
        try {
          files.makeDirectory(directory, 0o755);
          file.write(addresses);
        } catch (error) {
          log.warn("agent addresses not saved", { problem: messageOf(error) });
        }
      },
    });
  }

  /** The tasks that cannot be served. */
  get problems(): readonly PoolProblem[] {
    return this.#problems.list();
  }

  /** Returns the hostname of a task's Mesos agent, as Marathon reports it. */
  hostOf(taskId: string): string | undefined {
    return this.#hostByTask.get(taskId);
  }

  /** Resolves the hostnames of the tasks, and returns a function that publishes the tasks. */
  async prepare(apps: readonly unknown[]): Promise<() => void> {
    const hostByTask = new Map<string, string>();
    for (const task of apps.flatMap((app) => readArray(app, "tasks"))) {
      const [id, host] = [readString(task, "id"), readString(task, "host")];
      if (id && host) hostByTask.set(id, host);
    }
    await this.#hosts.track(new Set(hostByTask.values()));
    return () => {
      this.#hostByTask = hostByTask;
      const problems: PoolProblem[] = [];
      const tasks = apps.flatMap((app) =>
        readArray(app, "tasks").flatMap((task) => this.#convert(app, task, problems)),
      );
      this.#sink.replace(tasks);
      for (const { object: id, problem } of this.#problems.replace(problems).added)
        this.#log.warn("application left out", { id, problem });
    };
  }

  stop(): void {
    this.#hosts.stop();
  }

  /** A malformed task is reported and skipped, so that all other tasks still work. */
  #convert(app: unknown, task: unknown, problems: PoolProblem[]): Task[] {
    const object = (readString(app, "id") ?? "").slice(0, 200);
    try {
      const one = { ...(app as MarathonApp), tasks: [task] } as MarathonApp;
      const tasks = tasksOfApp(one, { addressOf: (host) => this.#hosts.addressOf(host), keepsUnreachable: true });
      if (tasks.some((each) => each.l7 !== undefined && each.state === "running" && isUnaddressed(each))) {
        const problem = `a task is not served, because its hostname ${readString(task, "host")} does not resolve`;
        problems.push({ object, problem, remedy: "add the hostname to DNS or to /etc/hosts" });
      }
      // The verdicts in the definitions cover all protocols and survive an election.
      return tasks.map((each) => ({ ...each, health: "unknown" }));
    } catch (error) {
      const problem = `a task is not served, because Marathon's description is invalid: ${messageOf(error)}`;
      problems.push({ object, problem, remedy: "correct the application's ports and networks" });
      return [];
    }
  }
}

/** With host networking, the task's own address is the agent's address. */
function isUnaddressed({ agent, addresses, mode }: Task): boolean {
  return agent.addresses.length === 0 && (mode === "bridge" || (mode === "host" && addresses.length === 0));
}

/** Like marathon-lb, prefers IPv4. */
async function lookUpHost(host: string): Promise<string> {
  const found = await lookup(host, { all: true });
  const best = found.find(({ family }) => family === 4) ?? found[0];
  if (best === undefined) throw new Error(`${host} has no address`);
  return best.address;
}
