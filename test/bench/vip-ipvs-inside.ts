import { release } from "node:os";
import { join } from "node:path";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import type { Dataplane } from "../../l4lb/dataplane.ts";
import { openIpvsDataplane } from "../../l4lb/dataplanes/ipvs.ts";
import { planServices } from "../../l4lb/plan.ts";
import type { Service } from "../../l4lb/service.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { paired } from "./paired.ts";

/**
 * The part of vip-ipvs.ts that runs in user-mode Linux. `bun vip-ipvs-inside.ts RUNS` prints one JSON object. Both
 * sides start each run in an empty namespace.
 */

/** Times in milliseconds. */
export interface IpvsTimes {
  readonly first: { readonly dcosNet: number[]; readonly baseline: number[] };
  readonly change: { readonly many: number[]; readonly few: number[] };
}

export const MANY = 10_000;
export const FEW = 10;
const BACKENDS = 3;
const RULES = "/tmp/rules";
/** Changes per measurement. A single change is below the clock's resolution. */
const CHANGES = 200;

function ipAt(first: number, offset: number): Ip {
  return { family: 4, value: (BigInt(first) << 24n) + BigInt(offset) };
}

function servicesOf(count: number): Service[] {
  return Array.from({ length: count }, (_, index) => ({
    protocol: "tcp",
    ip: ipAt(11, index + 1),
    port: 80,
    scheduler: "wlc",
    affinity: 0,
    backends: Array.from({ length: BACKENDS }, (__, each) => ({
      ip: ipAt(9, index * BACKENDS + each + 1),
      port: 8080,
      weight: 1,
    })),
  }));
}

/** Formats input for `ipvsadm -R`, in the format of `ipvsadm -S -n`. */
function rulesOf(services: readonly Service[]): string {
  const lines = services.flatMap(({ ip, port, backends }) => [
    `-A -t ${formatIp(ip)}:${port} -s wlc`,
    ...backends.map((each) => `-a -t ${formatIp(ip)}:${port} -r ${formatIp(each.ip)}:${each.port} -m -w 1`),
  ]);
  return `${lines.join("\n")}\n`;
}

const machine = openLinux();
let spaces = 0;

/** Creates an empty network namespace. */
function openNamespace(): { readonly kernel: Kernel; close(): void } {
  const path = join("/run/netns", `bench${++spaces}`);
  machine.createNetns(path);
  const netns = machine.openNetns(path);
  if (netns === undefined) throw new Error(`no namespace at ${path}`);
  const kernel = machine.within(netns);
  const close = () => {
    kernel.close();
    netns.close();
    machine.deleteNetns(path);
  };
  kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
  // Load the kernel module before timing starts.
  kernel.ipvs.services();
  return { kernel, close };
}

function withNamespace(action: (kernel: Kernel) => number): number {
  const { kernel, close } = openNamespace();
  try {
    return action(kernel);
  } finally {
    close();
  }
}

function timed(action: () => void): number {
  const start = performance.now();
  action();
  return performance.now() - start;
}

function planeOf(kernel: Kernel): Dataplane {
  return openIpvsDataplane(kernel, { release: release(), random: Math.random });
}

function settle(plane: Dataplane, services: readonly Service[]): void {
  for (const error of plane.apply(planServices(plane.read(), services))) if (error !== undefined) throw error;
}

function expectServices(kernel: Kernel): void {
  const found = kernel.ipvs.services().length;
  if (found !== MANY) throw new Error(`${found} services instead of ${MANY}`);
}

/** Times the initial sync of all services and their addresses. */
function firstDcosNet(services: readonly Service[]): number {
  return withNamespace((kernel) => {
    const plane = planeOf(kernel);
    plane.prepare();
    const elapsed = timed(() => settle(plane, services));
    expectServices(kernel);
    return elapsed;
  });
}

function firstBaseline(): number {
  return withNamespace((kernel) => {
    const elapsed = timed(() => {
      const { success, stderr } = kernel.enter(() => Bun.spawnSync(["ipvsadm", "-R"], { stdin: Bun.file(RULES) }));
      if (!success) throw new Error(`ipvsadm: ${stderr}`);
    });
    expectServices(kernel);
    return elapsed;
  });
}

/** Returns the mean milliseconds to remove or restore one backend. */
function change(plane: Dataplane, services: readonly Service[]): number {
  const elapsed = timed(() => {
    for (let index = 0; index < CHANGES; index++) {
      const service = services[(index * 7919) % services.length];
      if (service === undefined) throw new Error("no service");
      const less = { ...service, backends: service.backends.slice(1) };
      for (const [before, wanted] of [
        [service, less],
        [less, service],
      ] as const) {
        const [error] = plane.apply([{ do: "put", service: wanted, before }]);
        if (error !== undefined) throw error;
      }
    }
  });
  return elapsed / CHANGES / 2;
}

async function changes(runs: number): Promise<IpvsTimes["change"]> {
  const sides = [MANY, FEW].map((count) => {
    const { kernel, close } = openNamespace();
    const services = servicesOf(count);
    const plane = planeOf(kernel);
    plane.prepare();
    settle(plane, services);
    return { close, measure: () => change(plane, services) };
  });
  const [many, few] = sides;
  if (many === undefined || few === undefined) throw new Error("expected two sides to compare");
  const times = await paired(runs, many.measure, few.measure);
  for (const { close } of sides) close();
  return { many: times.dcosNet, few: times.baseline };
}

if (import.meta.main) {
  const runs = Number(process.argv[2]);
  const services = servicesOf(MANY);
  await Bun.write(RULES, rulesOf(services));
  const first = await paired(runs, () => firstDcosNet(services), firstBaseline);
  const times: IpvsTimes = { first, change: await changes(runs * 5) };
  console.log(JSON.stringify(times));
}
