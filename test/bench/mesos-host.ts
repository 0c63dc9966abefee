import { setPriority } from "node:os";
import * as packet from "dns-packet";
import { openLinux } from "../../kernel/linux.ts";
import { FakeMesos } from "../fake-mesos/mesos.ts";
import { queryBytes } from "../support/dns.ts";
import { hostSpec, serve } from "./host.ts";
import { ADDRESS, addressOf, discovery, startLoneAgent } from "./lone-agent.ts";

/** What the process is started with. */
export interface Spec {
  readonly executable: string;
  /** Tasks that run all the time. */
  readonly tasks: number;
  /** Settings that the agent has: where it hears of tasks. */
  readonly hears: "agent" | "master" | "both";
}

/** So many tasks that start and end, one after the other. */
export interface Request {
  readonly changes: number;
}

/** From Mesos' word until the node answers so, milliseconds. */
export interface Reply {
  readonly named: readonly number[];
  readonly balanced: readonly number[];
  readonly gone: readonly number[];
  readonly unbalanced: readonly number[];
}

// The other side of test/bench/mesos.ts: a Mesos that tells of tasks, and a real agent that hears it, alone in its
// cluster.

const SERVER = "198.51.100.1";
const LIMIT_MS = 120_000;
/** As its systemd unit has it (Nice=). */
const AGENT_NICE = "-10";
/** Of this side: that it looks late would be counted as the agent's doing. */
const OWN_NICE = -15;
/** Between the start and the first change. */
const REST_MS = 5000;
const POLL_INTERVAL_MS = 1;
/** Between two changes, so that none is helped by the one before. */
const PAUSE_MS = 50;

const { executable, tasks, hears } = hostSpec<Spec>();
const { nftables } = openLinux();
let agent: Bun.Subprocess | undefined;
let mesos: FakeMesos | undefined;
let answers: Bun.udp.ConnectedSocket<"buffer"> | undefined;
let answered: (rcode: string) => void = () => {};

function launch(id: string, number: number): void {
  mesos?.launch(id, addressOf(number), { name: id, ...discovery(id) });
}

/** Starts the tasks that run all the time, on other nodes where a master tells of those; four share a name. */
function keep(): void {
  if (hears === "agent") for (let number = 0; number < tasks; number++) launch(keptName(number), number);
  else {
    mesos?.fill(tasks, (number) => {
      return { id: `kept-${number}`, address: addressOf(number), more: discovery(keptName(number)) };
    });
  }
}

function keptName(number: number): string {
  return hears === "agent" ? `kept-${number}` : `kept-${number >> 2}`;
}

async function start(): Promise<void> {
  mesos = new FakeMesos({ id: "S1", hostname: ADDRESS, pidAddress: ADDRESS });
  keep();
  agent = startLoneAgent(["nice", "-n", AGENT_NICE, executable], {
    ...(hears === "master" ? {} : { mesos_agent: mesos.agent.url }),
    ...(hears === "agent" ? {} : { mesos_master: mesos.master.url }),
  });
  launch("first", tasks);
  while (answers === undefined) {
    try {
      answers = await Bun.udpSocket({
        connect: { hostname: SERVER, port: 53 },
        socket: {
          data: (_, bytes) => answered(packet.decode(bytes).answers?.length ? "there" : "gone"),
          // Nobody listens yet.
          error: () => {},
        },
      });
    } catch {
      await Bun.sleep(100);
    }
  }
  await until("first", "there");
  // The last of those that run all the time is told of last.
  await until(keptName(tasks - 1), "there");
  await Bun.sleep(REST_MS);
}

/** Milliseconds until the node's own server says so of a task's name. */
async function until(task: string, state: "there" | "gone"): Promise<number> {
  const query = queryBytes(`${task}.marathon.containerip.dcos.thisdcos.directory`, "A");
  const begun = performance.now();
  while (performance.now() - begun < LIMIT_MS) {
    const { promise, resolve } = Promise.withResolvers<string>();
    answered = resolve;
    answers?.send(query);
    const said = await Promise.race([promise, Bun.sleep(1000).then(() => "silence")]);
    if (said === state) return performance.now() - begun;
    await Bun.sleep(POLL_INTERVAL_MS);
  }
  throw new Error(`after ${LIMIT_MS} ms the name of ${task} isn't ${state}`);
}

/** Milliseconds until the kernel has another rule set. */
async function balanced(before: number): Promise<number> {
  const begun = performance.now();
  while (nftables.generation() === before) {
    if (performance.now() - begun > LIMIT_MS) throw new Error("a virtual IP hasn't come to the kernel");
    await Bun.sleep(POLL_INTERVAL_MS);
  }
  return performance.now() - begun;
}

setPriority(OWN_NICE);
await serve<Request, Reply>(async ({ changes }) => {
  if (agent === undefined) await start();
  const reply = { named: [] as number[], balanced: [] as number[], gone: [] as number[], unbalanced: [] as number[] };
  for (let change = 0; change < changes; change++) {
    const id = `new-${change}-${Date.now()}`;
    await Bun.sleep(PAUSE_MS);
    const before = nftables.generation();
    launch(id, tasks + 1 + (change % 200));
    const [named, inKernel] = await Promise.all([until(id, "there"), balanced(before)]);
    reply.named.push(named);
    reply.balanced.push(inKernel);
    await Bun.sleep(PAUSE_MS);
    const present = nftables.generation();
    mesos?.end(id);
    const [gone, outOfKernel] = await Promise.all([until(id, "gone"), balanced(present)]);
    reply.gone.push(gone);
    reply.unbalanced.push(outOfKernel);
  }
  return reply;
});
agent?.kill("SIGKILL");
process.exit(0);
