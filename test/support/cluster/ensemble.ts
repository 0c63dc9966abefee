import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { EngineName } from "../../../cluster/allocation/open-store.ts";
import { freePort } from "../free-port.ts";
import { until } from "../wait.ts";
import { configureZooKeeper, zooKeeperProblem } from "./zookeeper-server.ts";

export const ENGINES: readonly EngineName[] = ["etcd", "ZooKeeper"];

export interface Placement {
  readonly address: string;
  /** The path of the member's network namespace. */
  readonly netns?: string;
}

export interface EnsembleOptions {
  /** The files with which etcd serves TLS and verifies clients. */
  readonly tls?: { readonly ca: string; readonly cert: string; readonly key: string };
  readonly zooKeeperTickMs?: number;
}

interface Member extends Placement {
  readonly port: number;
  /** The ports for the other members. etcd uses only the first. */
  readonly peerPorts: readonly number[];
  process?: Bun.Subprocess | undefined;
}

/** Returns the reason why an engine cannot run on this machine, if any. */
export function engineProblem(engine: EngineName): string | undefined {
  if (engine === "ZooKeeper") return zooKeeperProblem();
  return Bun.which("etcd") && Bun.which("etcdctl") ? undefined : "etcd-server or etcd-client is not installed";
}

export function onLoopback(count: number): Placement[] {
  return Array.from({ length: count }, () => ({ address: "127.0.0.1" }));
}

/** Real etcd or ZooKeeper servers with temporary data directories. Members are numbered from 0. */
export class Ensemble {
  readonly engine: EngineName;
  readonly #members: readonly Member[];
  readonly #options: EnsembleOptions;
  readonly #directory = mkdtempSync(join(tmpdir(), "dcos-net-ensemble-"));

  private constructor(engine: EngineName, members: readonly Member[], options: EnsembleOptions) {
    this.engine = engine;
    this.#members = members;
    this.#options = options;
  }

  static async create(
    engine: EngineName,
    places: readonly Placement[],
    options: EnsembleOptions = {},
  ): Promise<Ensemble> {
    const members: Member[] = [];
    for (const place of places)
      members.push({ ...place, port: await freePort(), peerPorts: [await freePort(), await freePort()] });
    const ensemble = new Ensemble(engine, members, options);
    try {
      await ensemble.recover();
      return ensemble;
    } catch (error) {
      await ensemble.remove();
      throw error;
    }
  }

  get numbers(): number[] {
    return [...this.#members.keys()];
  }

  get servers(): string[] {
    return this.#members.map(({ address, port }) => `${address}:${port}`);
  }

  url(path: string, credentials?: string, servers = this.servers): string {
    return `${this.engine === "etcd" ? "etcd" : "zk"}://${credentials ? `${credentials}@` : ""}${servers.join()}${path}`;
  }

  /** Resumes or restarts all members with their data, and waits until each of them has joined the quorum. */
  async recover(): Promise<void> {
    for (const [number, member] of this.#members.entries()) {
      member.process?.kill("SIGCONT");
      member.process ??= Bun.spawn(enter(member, this.#configure(member, number)), {
        stdio: ["ignore", "ignore", "ignore"],
      });
    }
    for (const member of this.#members)
      await until(async () => (await this.#readRole(member)) !== undefined, `${this.engine} at ${member.port}`);
  }

  /** Returns the number of the member that leads the ensemble. */
  async findLeader(): Promise<number> {
    let leader = -1;
    await until(async () => {
      leader = (await Promise.all(this.#members.map((member) => this.#readRole(member)))).indexOf("leader");
      return leader >= 0;
    }, `a leader in ${this.engine}`);
    return leader;
  }

  async kill(...numbers: number[]): Promise<void> {
    for (const member of numbers.flatMap((number) => this.#members[number] ?? [])) {
      member.process?.kill("SIGKILL");
      await member.process?.exited;
      member.process = undefined;
    }
  }

  /** Suspends members while their connections stay open. */
  freeze(...numbers: number[]): void {
    for (const number of numbers) this.#members[number]?.process?.kill("SIGSTOP");
  }

  /** Runs etcdctl against all members, and returns its output. */
  async etcdctl(...args: string[]): Promise<string> {
    return Bun.$`${enter(this.#members[0], this.#etcdctl(this.servers, args))}`.quiet().text();
  }

  async remove(): Promise<void> {
    await this.kill(...this.numbers);
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #etcdctl(servers: readonly string[], args: readonly string[]): string[] {
    const { tls } = this.#options;
    const files = tls ? [`--cacert=${tls.ca}`, `--cert=${tls.cert}`, `--key=${tls.key}`] : [];
    const endpoints = servers.map((server) => `${tls ? "https" : "http"}://${server}`);
    return ["etcdctl", `--endpoints=${endpoints.join()}`, ...files, ...args];
  }

  /** Returns the command that starts a member. */
  #configure({ address, port, peerPorts }: Member, number: number): string[] {
    const { tls, zooKeeperTickMs: tickMs = 500 } = this.#options;
    const directory = join(this.#directory, String(number));
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    if (this.engine === "ZooKeeper") {
      writeFileSync(join(directory, "myid"), String(number + 1));
      const peers = this.#members.map(
        (each, index) => `server.${index + 1}=${each.address}:${each.peerPorts.join(":")}`,
      );
      const more = peers.length > 1 ? ["initLimit=40", "syncLimit=5", ...peers] : [];
      return configureZooKeeper(directory, { address, port, tickMs, maxSessionMs: 60_000, more });
    }
    const [client, peer] = [`${tls ? "https" : "http"}://${address}:${port}`, `http://${address}:${peerPorts[0]}`];
    const peers = this.#members.map((each, index) => `m${index}=http://${each.address}:${each.peerPorts[0]}`);
    return [
      ...["etcd", `--name=m${number}`, `--data-dir=${directory}`, `--initial-cluster=${peers.join()}`],
      ...[`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`],
      ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
      ...(tls
        ? ["--client-cert-auth", `--trusted-ca-file=${tls.ca}`, `--cert-file=${tls.cert}`, `--key-file=${tls.key}`]
        : []),
    ];
  }

  /** Returns undefined unless the member belongs to a quorum. */
  async #readRole(member: Member): Promise<"leader" | "follower" | undefined> {
    const { address, port } = member;
    const command =
      this.engine === "etcd"
        ? this.#etcdctl([`${address}:${port}`], ["endpoint", "status", "--write-out=fields"])
        : ["bash", "-c", `exec 3<>/dev/tcp/${address}/${port} && echo srvr >&3 && cat <&3`];
    const text = await Bun.$`timeout 5 ${enter(member, command)}`.quiet().nothrow().text();
    const readField = (name: string) => new RegExp(`^"?${name}"? ?: (\\w+)`, "m").exec(text)?.[1];
    const mode = readField("Mode");
    if (mode !== undefined) return mode === "follower" ? mode : "leader";
    if ((readField("Leader") ?? "0") === "0") return undefined;
    return readField("Leader") === readField("MemberID") ? "leader" : "follower";
  }
}

function enter(place: Placement | undefined, command: readonly string[]): string[] {
  return place?.netns === undefined ? [...command] : ["nsenter", `--net=${place.netns}`, ...command];
}
