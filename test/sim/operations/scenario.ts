import { expect } from "chai";
import { heldAllocation } from "../../../cluster/masters/records.ts";
import { formatPrefix } from "../../../lib/address.ts";
import { asNetError } from "../../../lib/error.ts";
import { replaceDurably } from "../../../lib/storage/durable.ts";
import { type Agent, authenticate, SECRET_FILE, startAgent } from "./agent.ts";
import { Network } from "./network.ts";
import { FIRST_SECRET } from "./replica.ts";

/** Operates a simulated cluster, and remembers everything that the cluster has acknowledged. */
export class Scenario {
  readonly network: Network;
  /** The operations so far, for failure messages. */
  readonly history: string[] = [];
  readonly #agents = new Map<string, Agent>();
  readonly #pools = new Map<string, string | undefined>();
  /** Every subnet that each node has been assigned. */
  readonly #subnets = new Map<string, Set<string>>();

  constructor(seed: number) {
    this.network = new Network(seed);
    this.network.authenticate = (client, server) => authenticate(this.agent(client.id), this.agent(server.id));
  }

  agent(id: string): Agent {
    const agent = this.#agents.get(id);
    if (agent === undefined) throw new Error(`unknown node ${id}`);
    return agent;
  }

  running(): string[] {
    return this.network.hosts.flatMap(({ id, process }) => (process === undefined ? [] : id));
  }

  /** Adds a node through a member, or founds the cluster. */
  join(through?: string): Promise<void> {
    return this.#step(`join through ${through}`, async () => {
      const seed = through === undefined ? undefined : this.agent(through);
      const secret = seed?.trust.commands.secretForJoin().secret ?? FIRST_SECRET;
      const host = Object.assign(this.network.addHost(), { side: seed?.host.side ?? 0 });
      await replaceDurably(host.disk.files(), SECRET_FILE, secret);
      this.#track(await startAgent(this.network, host, seed ? [seed.host] : []));
    });
  }

  promote(id: string): Promise<void> {
    return this.#step(`promote ${id}`, () => this.agent(id).masters.commands.promote(id));
  }

  rotate(id: string): Promise<void> {
    return this.#step(`rotate on ${id}`, () => this.agent(id).trust.commands.rotate());
  }

  /** Starts a promotion and a rotation at once, and reboots `victim` while they are in progress. */
  async interrupt(id: string, other: string, victim: string): Promise<void> {
    const { time, random } = this.network;
    const delayMs = Math.floor(1000 ** random());
    this.history.push(`promote ${id} and rotate on ${other}, for ${delayMs} ms`);
    // A command never returns if its node loses power.
    void this.agent(id).masters.commands.promote(id).catch(asNetError);
    void this.agent(other).trust.commands.rotate().catch(asNetError);
    await time.run(delayMs);
    await this.reboot(victim);
  }

  /** Forces a new pool, and sometimes a deletion. Names are not reused, so the final state is unambiguous. */
  changePools(id: string): Promise<void> {
    return this.#step(`change pools on ${id}`, async () => {
      const { pools, definition } = this.agent(id);
      const deleted = this.network.random() < 0.3 ? [...pools.latest().keys()].slice(-1) : [];
      for (const name of [...deleted, `pool-${this.history.length}`]) {
        const document = deleted.includes(name) ? undefined : `written on ${id}`;
        const change = definition.changes.open({ tried: "change a pool", force: true });
        await this.network.time.complete(pools.write(name, document, undefined, change));
        this.#pools.set(name, document);
      }
    });
  }

  powerOff(id: string): Promise<void> {
    return this.#step(`power off ${id}`, async () => this.network.cutPower(this.agent(id).host));
  }

  /** The node loses its gossip snapshot half of the time. */
  reboot(id: string): Promise<void> {
    return this.#step(`reboot ${id}`, async () => {
      const { host, seeds, member } = this.agent(id);
      this.network.cutPower(host);
      this.#track(
        await startAgent(this.network, host, seeds, this.network.random() < 0.5 ? member.gossip.state() : undefined),
      );
    });
  }

  /** Separates the given nodes from the others. An empty list heals the partition. */
  partition(ids: readonly string[]): Promise<void> {
    return this.#step(`partition [${ids}]`, async () => {
      for (const host of this.network.hosts) host.side = Number(ids.includes(host.id));
    });
  }

  async wait30Days(): Promise<void> {
    this.history.push("30 days");
    await this.network.time.skipDays(30);
  }

  /** Ends all faults and checks the invariants. Returns the number of node pairs that hold the same subnet. */
  async recoverAndVerify(): Promise<number> {
    await this.partition([]);
    for (const { id, process } of this.network.hosts) if (process === undefined) await this.reboot(id);
    await this.network.time.run(150_000);
    const explain = (problem: string): string => `${problem} after: ${this.history.join("; ")}`;
    const agents = [...this.#agents.values()];
    const held = [...this.#subnets].map(([id, subnets]) => ({ id, subnets: [...subnets].join() }));
    const duplicates = held.flatMap((a) =>
      held.filter((b) => a.id < b.id && a.subnets === b.subnets).map((b) => [a.id, b.id]),
    );
    for (const { host, member, definition, pools, masters } of agents) {
      expect(
        this.running().filter((id) => !member.isAlive(id)),
        explain(`${host.id} lost peers`),
      ).to.deep.equal([]);
      const documents = new Map([...pools.latest()].map(([name, { document }]) => [name, document]));
      expect(documents, explain(`${host.id} lost a pool change`)).to.deep.equal(this.#pools);
      for (const { id, subnets } of held) {
        const stored = heldAllocation(definition, id)?.subnets.get("dcos")?.v4;
        expect(stored && formatPrefix(stored), explain(`${host.id} lost or changed the subnet of ${id}`)).to.equal(
          subnets,
        );
      }
      const reported = masters.report().conflicts.flatMap(({ node, holder }) => [node, holder]);
      expect(reported, explain(`${host.id} does not report a duplicate subnet`)).to.include.members(duplicates.flat());
    }
    expect(agents.filter(({ masters }) => masters.leader()).length, explain("not one leader")).to.equal(1);
    expect(new Set(agents.map(({ keyring }) => keyring.primary)).size, explain("secrets differ")).to.equal(1);
    expect(new Set(agents.map(({ definition }) => definition.report().digest)).size, explain("copies differ")).to.equal(
      1,
    );
    return duplicates.length;
  }

  /** An operation may be refused, for example during a partition. Any other exception fails the test. */
  async #step(name: string, operation: () => Promise<unknown>): Promise<void> {
    const outcome = operation().then(
      () => name,
      (error) => `${name} (${asNetError(error).code})`,
    );
    this.history.push(await this.network.time.complete(outcome));
    await this.network.time.run(4000 + Math.floor(this.network.random() * 8000));
  }

  #track(agent: Agent): void {
    const { id, view } = agent.member;
    const subnets = this.#subnets.get(id) ?? new Set<string>();
    this.#agents.set(id, agent);
    this.#subnets.set(id, subnets);
    view.subscribe(() => {
      const subnet = view
        .snapshot()
        .assignments.get(id)
        ?.body.overlays.find(({ name }) => name === "dcos")?.subnet;
      if (subnet !== undefined) subnets.add(subnet);
    });
  }
}
