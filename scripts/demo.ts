import { randomInt } from "node:crypto";
import { existsSync, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { tryOr } from "../lib/error.ts";
import { dockerProblem, listCgroups, withImage } from "./demo-docker.ts";
import { showL7 } from "./demo-l7.ts";
import { type DemoTools, showVip } from "./demo-vip.ts";

// Starts a three-node cluster on this machine, sends traffic between CNI and Docker containers, and cleans up. Every
// step verifies its result. On failure, the demo prints troubleshooting hints, removes the lab and exits 1. Requires
// root and dist/dcos-net.

const EXECUTABLE = join(import.meta.dir, "../dist/dcos-net");
// The lab name is random. A PID would not be unique, because several PID namespaces can share the lab directory.
const LAB = `demo-${randomInt(1e6)}`;
const LAB_DIR = "/run/dcos-net/lab";
const STEP_LIMIT_MS = 180_000;
/** The `lab fetch` option that retries refused connections while a server is starting. */
const WAIT = ["--wait", "60"];
const TRANSFER_BYTES = 10_000_000;
const ENVIRONMENT = { PATH: process.env["PATH"] ?? "", DCOS_NET_LAB_DIR: LAB_DIR };
/** Lab link names, which must never appear in the machine's own namespace. */
const LAB_LINKS = /^(?:vtep1024|[md]-dcos|spartan|underlay|n[123])$/;
/** The web container's DNS name. */
const WEB_NAME = "web.lab.containerip.dcos.thisdcos.directory";
const DOCKER_IMAGE = "busybox:demo";
const HAS_HAPROXY = existsSync("/usr/sbin/haproxy");

/** The part of `lab status --json` that the demo reads. */
interface Status {
  readonly nodes: readonly {
    readonly name: string;
    readonly repairs: number;
    readonly agent: { readonly pid: number };
    readonly tunnel?: { readonly receivedBytes: number; readonly receivedPackets: number };
  }[];
  readonly containers: readonly {
    readonly name: string;
    readonly pid: number;
    readonly addresses: readonly string[];
  }[];
}

interface Finished {
  readonly status: number;
  readonly output: string;
}

class StepFailed extends Error {}

/** The web UI server. */
let page: Bun.Subprocess | undefined;
/** The current command, which Ctrl-C terminates. */
let running: Bun.Subprocess | undefined;
let interrupted = false;
/** True during cleanup, which a second Ctrl-C must not interrupt. */
let isCleaningUp = false;

function printHeading(text: string): void {
  console.log(`\n== ${text}`);
}

async function run(args: readonly string[], shown: boolean): Promise<Finished> {
  if (interrupted) throw new StepFailed("interrupted");
  if (shown) console.log(`$ dcos-net ${args.join(" ")}`);
  const child = Bun.spawn([EXECUTABLE, ...args], {
    env: ENVIRONMENT,
    stdio: ["ignore", "pipe", "pipe"],
    timeout: STEP_LIMIT_MS,
    // Leave the terminal's process group, so that only the demo receives Ctrl-C.
    detached: true,
  });
  running = child;
  const [stdout, stderr, status] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  const output = `${stderr}${stdout}`.trimEnd();
  if (shown && output !== "") console.log(output.replaceAll(/^/gm, "  "));
  return { status, output };
}

/** Runs a command, and fails unless it exits 0 and its output matches `wanted`. */
async function step(args: readonly string[], wanted: RegExp): Promise<string> {
  const { status, output } = await run(args, true);
  if (status !== 0) throw new StepFailed(`the command exited with status ${status}`);
  if (!wanted.test(output)) throw new StepFailed(`the output does not match ${wanted}`);
  return output;
}

/** Repeats a command until it succeeds, without showing it. */
async function until(args: readonly string[]): Promise<void> {
  const end = performance.now() + STEP_LIMIT_MS;
  while ((await run(args, false)).status !== 0) {
    if (performance.now() > end) throw new StepFailed(`dcos-net ${args.join(" ")} did not succeed in time`);
    await Bun.sleep(100);
  }
}

const lab = (verb: string, ...args: string[]) => ["lab", verb, "--lab", LAB, ...args];
const inside = (container: string, ...command: string[]) => lab("exec", "--name", container, "--", ...command);
const fetch = (...args: string[]) => ["dcos-net", "lab", "fetch", ...args];

async function status(): Promise<Status> {
  const { status: code, output } = await run(lab("status", "--json"), false);
  if (code !== 0) throw new StepFailed(`lab status failed: ${output}`);
  return JSON.parse(output) as Status;
}

function containerAddress(of: Status, container: string, family: 4 | 6): string {
  const addresses = of.containers.find(({ name }) => name === container)?.addresses ?? [];
  const found = addresses.find((address) => address.includes(":") === (family === 6));
  if (found === undefined) throw new StepFailed(`container ${container} has no IPv${family} address`);
  return found;
}

async function show(): Promise<Status> {
  const problem = dockerProblem();
  printHeading("Start three hosts, each a network namespace with its own agent and a single seed address");
  await step(
    lab("up", "--nodes", "3", ...(problem === undefined ? ["--docker"] : []), ...(HAS_HAPROXY ? ["--l7"] : [])),
    /is up$/,
  );

  page = await showPage();

  printHeading("List the nodes that host 2 discovered by gossip, and the subnets allocated by the leader on host 1");
  const config = ["--config", join(LAB_DIR, LAB, "n2", "config.json")];
  const onHost2 = (...command: string[]) => lab("exec", "--node", "2", "--", "dcos-net", ...config, ...command);
  // The command may read the agent's snapshot, which is saved only every few seconds.
  await until(onHost2("overlay", "show"));
  await step(onHost2("node", "ls"), /n1[\s\S]*n2[\s\S]*n3/);
  await step(onHost2("overlay", "peers"), /9\.0\.\d\.0\/24[\s\S]*9\.0\.\d\.0\/24/);

  printHeading("Start a container on each host with the CNI plugin");
  const web = ["--node", "1", "--name", "web", "--publish", "8080:80"];
  await step(lab("run", ...web, "--", "dcos-net", "lab", "serve", "--port", "80"), /^web runs on n1 at /m);
  await step(lab("run", "--node", "2", "--name", "client", "--", "sleep", "1h"), /^client runs on n2 at /m);
  await step(lab("run", "--node", "3", "--name", "other", "--", "sleep", "1h"), /^other runs on n3 at /m);

  printHeading("Show container addresses and agent health");
  await step(lab("status"), /running/);
  const labStatus = await status();
  const [web4, web6] = [containerAddress(labStatus, "web", 4), containerAddress(labStatus, "web", 6)];

  printHeading("Ping the web container on host 1 from the client on host 2, over IPv4 and IPv6");
  await step(inside("client", "ping", "-c", "3", "-i", "0.2", web4), / 0% packet loss/);
  await step(inside("client", "ping", "-c", "3", "-i", "0.2", web6), / 0% packet loss/);

  printHeading("Send HTTP requests; the server sees the client's real address");
  const [client4, client6] = [containerAddress(labStatus, "client", 4), containerAddress(labStatus, "client", 6)];
  await step(inside("client", ...fetch(...WAIT, `http://${web4}/`)), new RegExp(`^200 [\\s\\S]*client ${client4}$`));
  await step(inside("client", ...fetch(`http://[${web6}]/`)), new RegExp(`^200 [\\s\\S]*client ${client6}$`));

  printHeading("Resolve the web container's name with the local DNS server, and show the record's source");
  const byName = inside("client", ...fetch("--resolver", "198.51.100.1", `http://${WEB_NAME}/`));
  await until(byName);
  await step(byName, new RegExp(`^200 [\\s\\S]*client ${client4}$`));
  await step(onHost2("dns", "query", WEB_NAME), new RegExp(`${web4}[\\s\\S]*task web of lab.*fact from n1`));

  printHeading("Transfer 10 MB from host 1 to host 2 through the tunnel");
  const before = await status();
  const url = `http://${web4}/bytes/${TRANSFER_BYTES}`;
  await step(inside("client", ...fetch(url)), new RegExp(`^200 {2}${TRANSFER_BYTES} bytes .* MB/s$`));
  checkTunnel(before, await status());

  printHeading("Connect from host 3 to the web container's published port 8080 on host 1, over IPv4 and IPv6");
  await step(lab("exec", "--node", "3", "--", ...fetch("http://10.77.0.1:8080/")), /^200 .*\nweb\n/);
  await step(lab("exec", "--node", "3", "--", ...fetch("http://[fd77::1]:8080/")), /^200 .*\nweb\n/);

  const tools: DemoTools = {
    executable: EXECUTABLE,
    environment: ENVIRONMENT,
    limitMs: STEP_LIMIT_MS,
    printHeading,
    run,
    step,
    lab,
    inside,
    fetch,
    fail(reason) {
      throw new StepFailed(reason);
    },
  };
  await showVip(tools);

  if (HAS_HAPROXY) await showL7(tools, `${LAB_DIR}/${LAB}/certificates`);
  else printHeading("Skipping layer 7 load balancing: HAProxy is unavailable (apt-get install haproxy)");

  printHeading("Delete the tunnel device on host 3; the agent recreates it");
  await showRepair(web4);

  if (problem === undefined) await showDocker(web4, web6);
  else printHeading(`Skipping Docker: ${problem}`);
  return status();
}

/** Serves host 1's web UI until the demo ends. */
async function showPage(): Promise<Bun.Subprocess> {
  printHeading("Open host 1's web UI to watch the cluster while the demo runs");
  const child = Bun.spawn([EXECUTABLE, ...lab("ui", "--node", "1")], {
    env: ENVIRONMENT,
    stdio: ["ignore", "pipe", "inherit"],
    detached: true,
  });
  const { value } = await child.stdout.getReader().read();
  const address = new TextDecoder().decode(value).trim();
  console.log(`$ dcos-net ${lab("ui", "--node", "1").join(" ")}\n  ${address}`);
  if (address === "") throw new StepFailed("lab ui printed no address");
  const { status } = await globalThis.fetch(address);
  if (status !== 200) throw new StepFailed(`the web UI returned status ${status}`);
  return child;
}

/** Runs a Docker container on host 3's overlay network. */
async function showDocker(web4: string, web6: string): Promise<void> {
  printHeading("List the networks in host 3's Docker engine; the agent created one for the overlay");
  const docker = (...args: string[]) => lab("exec", "--node", "3", "--", "docker", ...args);
  await step(docker("network", "ls"), /\bdcos +dcos +local/);
  const { status, output } = await withImage((tar) => run(docker("import", tar, DOCKER_IMAGE), false));
  if (status !== 0) throw new StepFailed(`docker import failed: ${output}`);

  printHeading("Start a Docker container on the overlay with a published port");
  const serve = ["sh", "-c", "mkdir /www; hostname >/www/index.html; exec httpd -f -p 80 -h /www"];
  const options = ["--name", "shop", "--hostname", "shop", "--network", "dcos", "--publish", "8081:80"];
  await step(docker("run", "--detach", ...options, DOCKER_IMAGE, ...serve), /^[0-9a-f]{64}$/m);
  const format = "{{.NetworkSettings.Networks.dcos.IPAddress}} {{.NetworkSettings.Networks.dcos.GlobalIPv6Address}}";
  const addresses = await step(docker("inspect", "--format", format, "shop"), /^9\.\S+ fd01:\S+$/m);
  const [shop4 = "", shop6 = ""] = addresses.split(" ");

  printHeading("Send requests between the Docker container and the CNI containers, over IPv4 and IPv6");
  await step(inside("client", ...fetch(...WAIT, `http://${shop4}/`)), /^200 [\s\S]*\nshop$/);
  await step(inside("client", ...fetch(`http://[${shop6}]/`)), /^200 [\s\S]*\nshop$/);
  await step(docker("exec", "shop", "wget", "-qO-", `http://${web4}/`), new RegExp(`^client ${shop4}$`, "m"));
  await step(docker("exec", "shop", "wget", "-qO-", `http://[${web6}]/`), new RegExp(`^client ${shop6}$`, "m"));

  printHeading("Resolve the web container's name from Docker, whose resolver forwards to host 3's DNS server");
  await step(
    docker("exec", "shop", "nslookup", "-type=a", WEB_NAME, "127.0.0.11"),
    new RegExp(`Address: ${web4}$`, "m"),
  );

  printHeading("Connect from host 1 to the Docker container's published port 8081 on host 3");
  await step(lab("exec", "--node", "1", "--", ...fetch("http://10.77.0.3:8081/")), /^200 [\s\S]*\nshop$/);
}

function checkTunnel(before: Status, after: Status): void {
  const counters = (of: Status) => of.nodes.find(({ name }) => name === "n2")?.tunnel;
  const packets = (counters(after)?.receivedPackets ?? 0) - (counters(before)?.receivedPackets ?? 0);
  const bytes = (counters(after)?.receivedBytes ?? 0) - (counters(before)?.receivedBytes ?? 0);
  console.log(`  the tunnel device vtep1024 on host 2 received ${packets} packets, ${bytes} bytes`);
  if (bytes < TRANSFER_BYTES) throw new StepFailed("the transfer did not use the tunnel");
}

async function showRepair(web4: string): Promise<void> {
  const start = performance.now();
  await step(lab("exec", "--node", "3", "--", "ip", "link", "delete", "vtep1024"), /^$/);
  while (((await status()).nodes.find(({ name }) => name === "n3")?.repairs ?? 0) === 0) {
    if (performance.now() - start > STEP_LIMIT_MS) throw new StepFailed("the tunnel device was not recreated");
    await Bun.sleep(50);
  }
  console.log(`  repaired in ${Math.round(performance.now() - start)} ms`);
  await step(inside("other", ...fetch(`http://${web4}/`)), /^200 /);
}

/** Removes the lab if it exists. Returns true on success. */
async function down(): Promise<boolean> {
  page?.kill();
  await page?.exited;
  if (!existsSync(join(LAB_DIR, LAB))) return true;
  interrupted = false;
  isCleaningUp = true;
  return (await run(lab("down"), true)).status === 0;
}

/** Lists any resources that the lab leaked. */
function leftovers(labStatus: Status): string[] {
  const pids = [...labStatus.nodes.map(({ agent }) => agent.pid), ...labStatus.containers.map(({ pid }) => pid)];
  const mounts = readFileSync("/proc/self/mountinfo", "utf8").split("\n");
  return [
    ...pids.filter((pid) => namespaces.get(pid) === namespaceOf(pid)).map((pid) => `process ${pid}`),
    ...mounts.filter((line) => line.includes(`/${LAB}/`)).map((line) => `mount ${line.split(" ")[4]}`),
    ...(existsSync(join(LAB_DIR, LAB)) ? [join(LAB_DIR, LAB)] : []),
    ...listCgroups(LAB).map((name) => `cgroup ${name}`),
    ...ownLinks().filter((name) => LAB_LINKS.test(name) && !linksBefore.includes(name)),
  ];
}

/** Each lab process's namespace, recorded before cleanup to detect PID reuse. */
const namespaces = new Map<number, string | undefined>();
const linksBefore = ownLinks();

function namespaceOf(pid: number): string | undefined {
  return tryOr(() => readlinkSync(`/proc/${pid}/ns/net`), undefined);
}

function ownLinks(): string[] {
  return readdirSync("/sys/class/net");
}

async function demo(): Promise<number> {
  const start = performance.now();
  let labStatus: Status;
  try {
    labStatus = await show();
  } catch (error) {
    if (!(error instanceof StepFailed)) throw error;
    if (interrupted) {
      console.error("\nInterrupted.");
      return 130;
    }
    console.error(`\nFAILED: ${error.message}`);
    console.error(`The agent and plugin logs in ${LAB_DIR}/${LAB}/<host>/ are removed with the lab.`);
    console.error("To investigate, start a lab with `make lab-up` and repeat the failed step.");
    console.error("To check this machine's kernel features, run `dcos-net preflight`.");
    return 1;
  }
  printHeading("Clean up");
  for (const pid of [
    ...labStatus.nodes.map(({ agent }) => agent.pid),
    ...labStatus.containers.map((each) => each.pid),
  ]) {
    namespaces.set(pid, namespaceOf(pid));
  }
  if (!(await down())) return 1;
  const left = leftovers(labStatus);
  if (left.length > 0) {
    console.error(`FAILED: resources remain after cleanup: ${left.join(", ")}`);
    return 1;
  }
  console.log("  removed all processes, namespaces, mounts, cgroups, links and files");
  console.log(`\nThe demo took ${((performance.now() - start) / 1000).toFixed(1)} s.`);
  return 0;
}

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
  process.on(signal, () => {
    if (isCleaningUp) return;
    interrupted = true;
    running?.kill("SIGTERM");
  });
}
if (process.getuid?.() !== 0) {
  console.error("The demo needs root to create network namespaces: sudo make demo");
  process.exit(1);
}
try {
  process.exitCode = await demo();
} finally {
  await down();
}
