import type { Packet } from "../../gossip/message.ts";
import { Invariants } from "./invariants.ts";
import { type Host, World, type WorldOptions } from "./world.ts";

export interface ChaosOptions extends WorldOptions {
  readonly nodes: number;
  /** Time in which things go wrong, seconds; a quiet time follows. */
  readonly seconds: number;
}

export interface ChaosResult {
  readonly world: World;
  readonly invariants: Invariants;
  /** Time from the last mishap until all nodes held the same, milliseconds; undefined when they never did. */
  readonly healedMs: number | undefined;
}

/** All must agree again within this time after the last mishap, milliseconds. */
export const HEAL_LIMIT_MS = 10_000;
const SUSPICION_MS = 2_000;
const SEEDS = 3;
const MAX_PAUSE_MS = 8_000;
const CLOCK_JUMP_MS = 7_200_000;

/** Machines that are copied, or installed anew, in one run. */
const MAX_NEW_HOSTS = 4;

/** Runs a cluster through random mishaps: crashes, restarts with and without snapshot, goodbyes, standstills, splits,
 *  clock jumps, replayed packets, machines that get another address, lose their disk, are installed anew or copied;
 *  with random writes all the time. Then all is repaired, and the nodes must agree. */
export function chaos(options: ChaosOptions): ChaosResult {
  const world = new World(options);
  const invariants = new Invariants(world);
  for (let count = 0; count < options.nodes; count++) world.addHost();
  for (const host of world.hosts) world.start(host, seedsOf(world));
  world.run(5_000);
  const mishaps = mishapsIn(world, ({ name }) => invariants.violations.push(`a copy of ${name} takes its name`));
  for (let second = 0; second < options.seconds; second++) {
    for (let count = 0; count < 3; count++) writeSome(world, pick(world, world.up()));
    const mishap = mishaps[Math.floor(world.random() * mishaps.length)];
    mishap?.();
    world.run(1_000);
    invariants.checkBounds();
  }
  world.heal();
  world.run(world.disturbedAt - world.now);
  rejoinStrays(world);
  const healedMs = world.runUntil(() => invariants.areEqual(), HEAL_LIMIT_MS + 20_000);
  world.run(5_000);
  // Packets are still lost, so a suspicion may be on its way.
  world.runUntil(() => invariants.areEqual(), SUSPICION_MS);
  invariants.checkBounds();
  invariants.checkViews();
  return { world, invariants, healedMs };
}

/** Groups of nodes that know no current address of each other can't meet, whatever the protocol: their seeds are dead
 *  or have moved. Their operator starts them with one that runs. */
function rejoinStrays(world: World): void {
  const [first, ...others] = world.up();
  if (first === undefined) return;
  for (const host of others) {
    const linked = new Set([first]);
    for (const one of linked) {
      for (const other of others) if (knows(world, one, other) || knows(world, other, one)) linked.add(other);
    }
    if (linked.has(host)) continue;
    world.save(host);
    world.kill(host);
    world.start(host, [first]);
  }
}

function knows(world: World, { node, seeds = [] }: Host, { address }: Host): boolean {
  const records = world.hosts.flatMap(
    ({ name }) => node?.members.get(name) ?? node?.members.remembered().get(name) ?? [],
  );
  return seeds.includes(address) || records.some((record) => record.address === address && record.state !== "left");
}

function seedsOf(world: World): Host[] {
  return world.hosts.slice(0, SEEDS);
}

function pick(world: World, hosts: readonly Host[]): Host | undefined {
  return hosts[Math.floor(world.random() * hosts.length)];
}

/** A new value, a changed one or a removal. */
function writeSome(world: World, host: Host | undefined): void {
  if (host === undefined || world.now < host.pausedUntil) return;
  const key = `task-${Math.floor(world.random() * 12)}`;
  const length = world.random() < 0.05 ? 5_000 : Math.floor(world.random() * 300);
  const value = world.random() < 0.3 ? undefined : new Uint8Array(length).fill(Math.floor(world.random() * 256));
  world.write(host, [{ key, value }]);
}

/** `onDoubled` is told of a machine whose copy would take its name. */
function mishapsIn(world: World, onDoubled: (host: Host) => void): (() => void)[] {
  const awake = (): Host | undefined =>
    pick(
      world,
      world.up().filter(({ pausedUntil }) => pausedUntil <= world.now),
    );
  const mostAreUp = (): boolean => world.up().length > world.hosts.length / 2;
  const recorded = record(world);
  const restart = (): void => {
    const host = pick(
      world,
      world.hosts.filter(({ node, isGone }) => node === undefined && !isGone),
    );
    if (host === undefined) return;
    if (world.random() < 0.3) host.saved = undefined;
    world.start(host, seedsOf(world));
  };
  const end = (how: (host: Host) => void) => (): void => {
    const host = awake();
    if (host !== undefined && mostAreUp()) how(host);
  };
  const each = (how: (host: Host) => void) => (): void => {
    const host = awake();
    if (host !== undefined) how(host);
  };
  /** The node notices it a moment later. */
  const readdress = (host: Host): void => {
    world.readdress(host);
    world.run(Math.floor(world.random() * 1_500));
    if (host.node !== undefined && world.now >= host.pausedUntil) world.follow(host);
  };
  let newHosts = 0;
  const isRoom = (): boolean => newHosts++ < MAX_NEW_HOSTS;
  const reinstall = (host: Host): void => {
    if (!isRoom()) return;
    const anew = world.reinstall(host);
    world.run(Math.floor(world.random() * 3_000));
    world.start(anew, seedsOf(world));
  };
  /** A copy of a running machine: it must find the original, and then it is a machine like any other. */
  const copy = (host: Host): void => {
    if (!isRoom()) return;
    world.heal();
    world.save(host);
    const found = world.searchOriginal(host, seedsOf(world));
    if (found === undefined) onDoubled(host);
    const own = world.addHost(`copy-${world.hosts.length}`);
    own.saved = host.saved;
    world.start(own, seedsOf(world));
  };
  return [
    () => {},
    restart,
    restart,
    restart,
    end((host) => world.kill(host)),
    end((host) => world.leave(host)),
    each((host) => world.save(host)),
    each(readdress),
    end(reinstall),
    each(copy),
    each((host) => world.pause(host, Math.floor(world.random() * MAX_PAUSE_MS))),
    each((host) => world.jump(host, Math.floor((world.random() - 0.5) * CLOCK_JUMP_MS))),
    () => world.split(() => (world.random() < 0.5 ? 0 : 1)),
    () => world.heal(),
    () => replay(world, recorded),
  ];
}

/** A few packets from the past, to be sent again. */
function record(world: World): { readonly from: string; readonly packet: Packet }[] {
  const recorded: { from: string; packet: Packet }[] = [];
  world.taps.push((from, packet) => {
    if (world.random() < 0.01 && recorded.length < 500) recorded.push({ from, packet });
  });
  return recorded;
}

/** Nobody has a reason to send old packets but an attacker, and only to a node that runs may they be of any
 *  interest. */
function replay(world: World, recorded: readonly { readonly from: string; readonly packet: Packet }[]): void {
  world.story.tell("attacker", "replays old packets");
  const targets = world.up().filter(({ changedAt }) => world.now - changedAt > 5_000);
  for (const { from, packet } of recorded) {
    const target = pick(world, targets);
    if (target !== undefined) world.inject(target, from, packet);
  }
}
