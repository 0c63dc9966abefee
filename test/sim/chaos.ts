import type { Packet } from "../../gossip/message.ts";
import { Invariants } from "./invariants.ts";
import { type Host, World, type WorldOptions } from "./world.ts";

export interface ChaosOptions extends WorldOptions {
  readonly nodes: number;
  /** Duration of fault injection in seconds. A quiet period follows. */
  readonly seconds: number;
}

export interface ChaosResult {
  readonly world: World;
  readonly invariants: Invariants;
  /** Milliseconds from the last fault to convergence, or undefined if the nodes never converged. */
  readonly healedMs: number | undefined;
}

/** Deadline for convergence after the last fault. */
export const HEAL_LIMIT_MS = 10_000;
const SUSPICION_MS = 2_000;
const SEEDS = 3;
const MAX_PAUSE_MS = 8_000;
const CLOCK_JUMP_MS = 7_200_000;

/** Maximum number of hosts cloned or reinstalled in one run. */
const MAX_NEW_HOSTS = 4;

/**
 * Injects random faults during continuous random writes, then repairs everything and requires convergence. The faults
 * are crashes, restarts with and without a snapshot, graceful leaves, stalls, partitions, clock jumps, replayed
 * packets, address changes, disk loss, reinstalls and clones.
 */
export function chaos(options: ChaosOptions): ChaosResult {
  const world = new World(options);
  const invariants = new Invariants(world);
  for (let count = 0; count < options.nodes; count++) world.addHost();
  for (const host of world.hosts) world.start(host, seedsOf(world));
  world.run(5_000);
  const faults = createFaults(world, ({ name }) => invariants.violations.push(`a copy of ${name} takes its name`));
  for (let second = 0; second < options.seconds; second++) {
    for (let count = 0; count < 3; count++) writeSome(world, pick(world, world.up()));
    const fault = faults[Math.floor(world.random() * faults.length)];
    fault?.();
    world.run(1_000);
    invariants.checkBounds();
  }
  world.heal();
  world.run(world.disturbedAt - world.now);
  rejoinStrays(world);
  const healedMs = world.runUntil(() => invariants.areEqual(), HEAL_LIMIT_MS + 20_000);
  world.run(5_000);
  // Packet loss continues, so a suspicion may still be in flight.
  world.runUntil(() => invariants.areEqual(), SUSPICION_MS);
  invariants.checkBounds();
  invariants.checkViews();
  return { world, invariants, healedMs };
}

/**
 * No protocol can merge groups that have no current address for each other because their seeds died or moved. Restart
 * them with a live seed, as an operator would.
 */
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

/** Randomly adds, updates or deletes a fact. */
function writeSome(world: World, host: Host | undefined): void {
  if (host === undefined || world.now < host.pausedUntil) return;
  const key = `task-${Math.floor(world.random() * 12)}`;
  const length = world.random() < 0.05 ? 5_000 : Math.floor(world.random() * 300);
  const value = world.random() < 0.3 ? undefined : new Uint8Array(length).fill(Math.floor(world.random() * 256));
  world.write(host, [{ key, value }]);
}

/** `onDuplicate` is called if a clone fails to detect the original host. */
function createFaults(world: World, onDuplicate: (host: Host) => void): (() => void)[] {
  const pickRunningHost = (): Host | undefined =>
    pick(
      world,
      world.up().filter(({ pausedUntil }) => pausedUntil <= world.now),
    );
  const isMajorityUp = (): boolean => world.up().length > world.hosts.length / 2;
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
  const end = (action: (host: Host) => void) => (): void => {
    const host = pickRunningHost();
    if (host !== undefined && isMajorityUp()) action(host);
  };
  const each = (action: (host: Host) => void) => (): void => {
    const host = pickRunningHost();
    if (host !== undefined) action(host);
  };
  /** The node detects the address change after a short delay. */
  const readdress = (host: Host): void => {
    world.readdress(host);
    world.run(Math.floor(world.random() * 1_500));
    if (host.node !== undefined && world.now >= host.pausedUntil) world.follow(host);
  };
  let newHosts = 0;
  const isRoom = (): boolean => newHosts++ < MAX_NEW_HOSTS;
  const reinstall = (host: Host): void => {
    if (!isRoom()) return;
    const reinstalled = world.reinstall(host);
    world.run(Math.floor(world.random() * 3_000));
    world.start(reinstalled, seedsOf(world));
  };
  /** Clones a running host. The clone must detect the original, then runs as a separate node. */
  const copy = (host: Host): void => {
    if (!isRoom()) return;
    world.heal();
    world.save(host);
    const found = world.searchOriginal(host, seedsOf(world));
    if (found === undefined) onDuplicate(host);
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

/** Records a sample of packets for replay. */
function record(world: World): { readonly from: string; readonly packet: Packet }[] {
  const recorded: { from: string; packet: Packet }[] = [];
  world.taps.push((from, packet) => {
    if (world.random() < 0.01 && recorded.length < 500) recorded.push({ from, packet });
  });
  return recorded;
}

/** Replays old packets, as an attacker would. Only running nodes can be affected. */
function replay(world: World, recorded: readonly { readonly from: string; readonly packet: Packet }[]): void {
  world.eventLog.record("attacker", "replays old packets");
  const targets = world.up().filter(({ changedAt }) => world.now - changedAt > 5_000);
  for (const { from, packet } of recorded) {
    const target = pick(world, targets);
    if (target !== undefined) world.inject(target, from, packet);
  }
}
