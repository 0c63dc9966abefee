import { RecordDecoder } from "../../inventory/adapters/mesos/recordio.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";
import type { MesosHost } from "./host.ts";
import { buildLaunch, type TaskSpec } from "./task-info.ts";

export const FRAMEWORK = "shop";

const MAX_EVENT_BYTES = 1 << 20;
const RESUBSCRIBE_MS = 500;
const HEADER_FILE = "/run/scheduler-headers";
const TERMINAL = /^TASK_(?:FINISHED|FAILED|KILLED|ERROR|LOST|DROPPED|GONE|UNKNOWN)/;

interface Id {
  readonly value: string;
}

interface Offer {
  readonly id: Id;
  readonly agent_id: Id;
  readonly hostname: string;
}

interface Status {
  readonly task_id: Id;
  readonly agent_id?: Id;
  readonly state: string;
  readonly uuid?: string;
  readonly container_status?: { network_infos?: { ip_addresses?: { ip_address: string }[] }[] };
}

interface SchedulerEvent {
  readonly subscribed?: { framework_id: Id };
  readonly offers?: { offers?: Offer[] };
  readonly rescind?: { offer_id: Id };
  readonly update?: { status: Status };
}

export interface Task extends TaskSpec {
  readonly id: string;
  readonly host: MesosHost;
  readonly agentId: string;
  /** The addresses in the first TASK_RUNNING update. */
  readonly addresses: readonly string[];
}

/** A framework on the v1 HTTP API. It uses curl, because the masters are reachable only from the test's hosts. */
export class Scheduler {
  readonly #host: MesosHost;
  readonly #findLeader: () => Promise<MesosHost>;
  readonly #offers = new Map<string, Offer>();
  readonly #updates: Status[] = [];
  readonly #following: Promise<void>;
  #frameworkId: Id | undefined;
  #url = "";
  #launches = 0;
  #isStopped = false;

  constructor(host: MesosHost, findLeader: () => Promise<MesosHost>) {
    this.#host = host;
    this.#findLeader = findLeader;
    this.#following = this.#follow();
  }

  /** Launches a task and returns its ID without waiting for the task. */
  async submit(host: MesosHost, spec: TaskSpec): Promise<string> {
    const id = `${spec.name}-${++this.#launches}`;
    const offers = await retry(async () => {
      if (!this.#url.startsWith((await this.#findLeader()).masterUrl)) throw new Error("the leader has changed");
      const held = [...this.#offers.values()].filter(({ hostname }) => hostname === host.address);
      if (held.length === 0) throw new Error(`no offer from ${host.name}`);
      for (const offer of held) this.#offers.delete(offer.id.value);
      return held;
    });
    const operations = [buildLaunch(spec, id, offers[0]?.agent_id.value ?? "", this.#frameworkId?.value ?? "")];
    await this.#call("ACCEPT", {
      offer_ids: offers.map((offer) => offer.id),
      operations,
      filters: { refuse_seconds: 0 },
    });
    this.#updates.unshift({ task_id: { value: id }, state: "TASK_STAGING" });
    return id;
  }

  /** Launches a task and waits until it is running. */
  async launch(host: MesosHost, spec: TaskSpec): Promise<Task> {
    const id = await this.submit(host, spec);
    await this.waitForState(id, "TASK_RUNNING");
    const status = this.#updates.find(({ task_id, state }) => task_id.value === id && state === "TASK_RUNNING");
    const networks = status?.container_status?.network_infos ?? [];
    const addresses = networks.flatMap(({ ip_addresses = [] }) => ip_addresses.map((each) => each.ip_address));
    return { ...spec, id, host, agentId: status?.agent_id?.value ?? "", addresses };
  }

  /** Leaves all resources to other frameworks while `action` runs. */
  async withoutOffers(action: () => Promise<void>): Promise<void> {
    await until(() => this.#offers.size > 0, "the first offers");
    await this.#call("SUPPRESS", {});
    const held = [...this.#offers.values()].map(({ id }) => id);
    this.#offers.clear();
    await this.#call("DECLINE", { offer_ids: held });
    await action().finally(() => this.#call("REVIVE", {}));
  }

  kill(id: string): Promise<void> {
    return this.#call("KILL", { task_id: { value: id } });
  }

  async killAll(): Promise<void> {
    const ids = [...new Set(this.#updates.map(({ task_id }) => task_id.value))].filter((id) => !this.#hasEnded(id));
    for (const id of ids) await retry(() => this.kill(id));
    for (const id of ids) await this.waitForEnd(id);
  }

  getState(id: string): string | undefined {
    return this.#latest(id)?.state;
  }

  /** Fails immediately if the task ends in another state. */
  async waitForState(id: string, state: string): Promise<void> {
    const describe = (): string => `${id} is not ${state}: ${JSON.stringify(this.#latest(id))}`;
    await until(() => this.getState(id) === state || this.#hasEnded(id), describe);
    if (this.getState(id) !== state) throw new Error(describe());
  }

  waitForEnd(id: string): Promise<void> {
    return until(() => this.#hasEnded(id), `the end of ${id}`);
  }

  /** Stops resubscribing. The result resolves when the masters stop. */
  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#following;
  }

  #latest(id: string): Status | undefined {
    return this.#updates.findLast(({ task_id }) => task_id.value === id);
  }

  #hasEnded(id: string): boolean {
    return TERMINAL.test(this.getState(id) ?? "");
  }

  async #follow(): Promise<void> {
    while (!this.#isStopped) {
      // Errors are expected while the masters have no leader. Mesos repeats the unacknowledged updates.
      await this.#subscribe().catch((error: unknown) => this.#host.log("scheduler", String(error)));
      this.#offers.clear();
      await Bun.sleep(RESUBSCRIBE_MS);
    }
  }

  async #subscribe(): Promise<void> {
    this.#url = `${(await this.#findLeader()).masterUrl}/api/v1/scheduler`;
    const body = this.#encode("SUBSCRIBE", {
      framework_info: {
        id: this.#frameworkId,
        name: FRAMEWORK,
        user: "root",
        checkpoint: true,
        failover_timeout: TEST_LIMIT_MS / 1000,
        capabilities: [{ type: "TASK_KILLING_STATE" }, { type: "PARTITION_AWARE" }],
      },
    });
    const decoder = new RecordDecoder(MAX_EVENT_BYTES);
    // A leader that is cut off does not close the stream.
    const curl = ["curl", "--silent", "--fail", "--no-buffer", "--keepalive-time", "1", "--dump-header", HEADER_FILE];
    for await (const chunk of this.#host.machine.stream([...curl, "--json", body, this.#url])) {
      for (const record of decoder.push(chunk)) await this.#handle(JSON.parse(Buffer.from(record).toString()));
    }
  }

  async #handle({ subscribed, offers, rescind, update }: SchedulerEvent): Promise<void> {
    this.#frameworkId ??= subscribed?.framework_id;
    for (const offer of offers?.offers ?? []) this.#offers.set(offer.id.value, offer);
    if (rescind !== undefined) this.#offers.delete(rescind.offer_id.value);
    if (update === undefined) return;
    this.#host.log("scheduler", JSON.stringify({ ...update.status, data: undefined }));
    this.#updates.push(update.status);
    const { agent_id, task_id, uuid } = update.status;
    if (uuid !== undefined) await this.#call("ACKNOWLEDGE", { agent_id, task_id, uuid });
  }

  async #call(type: string, body: object): Promise<void> {
    const { machine } = this.#host;
    const header = (await machine.read(HEADER_FILE))?.match(/^Mesos-Stream-Id: \S+/im)?.[0] ?? "";
    await machine.must([
      "curl",
      "-sS",
      "--fail-with-body",
      "-H",
      header,
      "--json",
      this.#encode(type, body),
      this.#url,
    ]);
  }

  #encode(type: string, body: object): string {
    return JSON.stringify({ type, framework_id: this.#frameworkId, [type.toLowerCase()]: body });
  }
}
