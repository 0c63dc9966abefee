import { expect } from "chai";
import { openLinux } from "../../kernel/linux.ts";
import { type Peer, type PeerConnection, type PeerTarget, startPeer } from "../support/l4lb/vip-peers.ts";
import { PROBE_MS, retry } from "../support/wait.ts";
import { expectResolved, parseGetent } from "./lookups.ts";
import { FRAMEWORK, type Task } from "./scheduler.ts";
import { PORT } from "./task-info.ts";

/** A random choice misses one of three backends in this many connections with a probability below 1e-10. */
const SAMPLE_SIZE = 60;
const LOAD_PAUSE_MS = 20;

/** The number of connections by the ID of the task that answered, or by failure. */
export type Tally = Record<string, number>;

export function directTarget({ addresses: [address = ""] }: Task): PeerTarget {
  return { address, port: PORT };
}

/** Resolves names and opens connections from inside a task's namespaces. */
export class Client {
  readonly name: string;
  readonly peer: Peer;
  readonly #pid: string;
  readonly #loads: (() => Promise<Tally>)[] = [];

  private constructor(name: string, peer: Peer, pid: string) {
    this.name = name;
    this.peer = peer;
    this.#pid = pid;
  }

  static async enter({ id }: Task): Promise<Client> {
    const pattern = `^${process.execPath} .*/server.ts ${id} `;
    const pid = (await retry(() => Bun.$`pgrep --newest --full ${pattern}`.text())).trim();
    const outside = openLinux();
    const netns = outside.openNetns(`/proc/${pid}/ns/net`);
    if (netns === undefined) throw new Error(`task ${id} has exited`);
    const inside = outside.within(netns);
    try {
      return new Client(id, await startPeer(inside), pid);
    } finally {
      for (const handle of [inside, netns, outside]) handle.close();
    }
  }

  /** Runs a program in the task without the test's environment, and returns its output even if it fails. */
  run(argv: readonly string[]): Promise<string> {
    return Bun.$`env -i nsenter --target ${this.#pid} --mount --net ${argv}`.nothrow().text();
  }

  /** Resolves a name with the C library and the task's own resolv.conf. */
  async resolve(name: string): Promise<string[]> {
    return parseGetent(await this.run(["getent", "ahostsv4", name]));
  }

  /** Waits until the tasks called `name` resolve to exactly these addresses. */
  expectAddresses(name: string, addresses: readonly string[]): Promise<void> {
    return expectResolved([this], `${name}.${FRAMEWORK}.containerip.dcos.thisdcos.directory`, addresses);
  }

  findVip(name: string): Promise<PeerTarget> {
    return retry(async () => {
      const [address] = await this.resolve(`${name}.${FRAMEWORK}.l4lb.thisdcos.directory`);
      if (address === undefined) throw new Error(`the virtual IP ${name} does not resolve`);
      return { address, port: 80 };
    });
  }

  /** Returns the distinct results of one series of connections. */
  async sample(target: PeerTarget): Promise<string[]> {
    const seen = new Set<string>();
    for (let count = 0; count < SAMPLE_SIZE; count++) seen.add(await this.peer.greeting(target));
    return [...seen];
  }

  /** Waits until a series of connections has exactly these results, which are task IDs or failures. */
  expectAnswers(target: PeerTarget, expected: readonly string[]): Promise<void> {
    return retry(async () => {
      const seen = new Set<string>();
      for (let count = 0; count < SAMPLE_SIZE; count++) {
        const answer = await this.peer.greeting({ ...target, timeoutMs: PROBE_MS });
        expect(answer, `answer from ${target.address}:${target.port}`).to.be.oneOf(expected);
        seen.add(answer);
      }
      expect([...seen]).to.have.members(expected);
    });
  }

  /** Waits until the virtual IP and the DNS name lead to exactly these tasks, and returns the virtual IP. */
  async expectService(name: string, tasks: readonly Task[]): Promise<PeerTarget> {
    const vip = await this.findVip(name);
    await this.expectAnswers(vip, listIds(tasks));
    await this.expectAddresses(
      name,
      tasks.flatMap(({ addresses }) => addresses),
    );
    return vip;
  }

  /** Opens a connection to `task`. While the connection is open, a killed task stays in its grace period. */
  hold(target: PeerTarget, task: Task): Promise<PeerConnection> {
    return retry(async () => {
      const connection = await this.peer.open("tcp", target);
      if (connection.greeting !== task.id) await connection.close();
      expect(connection.greeting).to.equal(task.id);
      return connection;
    });
  }

  /** Keeps connecting to the current targets until the returned function is called. */
  startLoad(listTargets: () => readonly PeerTarget[]): () => Promise<Tally> {
    let isStopped = false;
    const tally: Tally = {};
    const run = async (): Promise<Tally> => {
      while (!isStopped) {
        const answers = await Promise.all(listTargets().map((target) => this.peer.greeting(target)));
        for (const answer of answers) tally[answer] = (tally[answer] ?? 0) + 1;
        await Bun.sleep(LOAD_PAUSE_MS);
      }
      return tally;
    };
    const running = run();
    const stop = (): Promise<Tally> => {
      isStopped = true;
      return running;
    };
    this.#loads.push(stop);
    return stop;
  }

  async stop(): Promise<void> {
    for (const stopLoad of this.#loads) await stopLoad();
    await this.peer.stop();
  }
}

export function listIds(tasks: readonly Pick<Task, "id">[]): string[] {
  return tasks.map(({ id }) => id);
}
