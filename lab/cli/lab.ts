import { type Command, InvalidArgumentError, Option } from "commander";
import { EXIT } from "../../agent/cli/app.ts";
import { durationInRange } from "../../agent/cli/arguments.ts";
import { integerInRange, repeatable, withUsageErrors } from "../../agent/cli/checked.ts";
import { formatCount, show } from "../../agent/cli/output.ts";
import { NODE_SETTINGS } from "../../agent/config/node.ts";
import type { App } from "../../agent/feature.ts";
import { launcher, requireRoot } from "../../agent/host/self.ts";
import { NetError } from "../../lib/error.ts";
import { runContainer, stopContainer } from "../container.ts";
import { labDown } from "../down.ts";
import { execute, planExec } from "../exec.ts";
import { findLabNode, inNamespace, type LabContext, listLabNames, openLab } from "../lab.ts";
import { checkName } from "../layout.ts";
import { serveLabPage } from "../page.ts";
import { parsePublish } from "../ports.ts";
import type { PortMapping } from "../runtime.ts";
import { collectLabStatus, formatLabStatus, formatPort } from "../status.ts";
import { type LabOverlay, MAX_NODES, parseOverlay, UNDERLAYS, type Underlay } from "../topology.ts";
import { labUp } from "../up.ts";
import { addTrafficCommands } from "./lab-traffic.ts";

const DEFAULT_LAB = "lab";
const DEFAULT_OVERLAY = "dcos";
const labName = withUsageErrors((name) => checkName("lab", name));
const containerName = withUsageErrors((name) => checkName("container", name));

export function addLab(program: Command, app: App): void {
  const lab = program
    .command("lab")
    .description("run a test cluster on this machine, with a network namespace and an agent per host")
    .addHelpText(
      "after",
      "\nA lab does not change this machine's own network namespace. `lab down` removes the entire lab.",
    );
  addUp(lab, app);
  addRun(lab, app);
  addExec(lab, app);
  addStatus(lab, app);
  addUi(lab, app);
  addStop(lab, app);
  addDown(lab, app);
  addTrafficCommands(lab, app);
}

function createLabContext(app: App): LabContext {
  requireRoot("manage a lab");
  const { kernel, files, out } = app;
  return { root: app.settings().config.lab_dir, kernel, files, out, executable: launcher() };
}

interface UpOptions {
  readonly lab: string;
  readonly nodes: number;
  readonly overlay?: readonly LabOverlay[];
  readonly ipv4Only?: boolean;
  readonly underlay: Underlay;
  readonly nat?: boolean;
  readonly mtu?: number;
  readonly delay?: number;
  readonly masters?: number;
  readonly zk?: boolean;
  readonly static?: boolean;
  readonly docker?: boolean;
  readonly l7?: boolean;
  readonly encrypt?: boolean;
  readonly json?: boolean;
}

function addUp(lab: Command, app: App): void {
  lab
    .command("up")
    .description("start a lab and wait until every agent has converged")
    .option("--nodes <count>", "number of hosts", integerInRange(1, MAX_NODES), 3)
    .option("--lab <name>", "lab name; several labs can run at once", labName, DEFAULT_LAB)
    .option(
      "--overlay <name=subnet,...>",
      "overlay as NAME=SUBNET[,SUBNET6][,isolated]; repeatable (default: dcos=9.0.0.0/8,fd01:b::/64)",
      repeatable(parseOverlay),
    )
    .option("--ipv4-only", "disable IPv6")
    .addOption(
      new Option("--underlay <families>", "address families of the underlay").choices(UNDERLAYS).default("both"),
    )
    .addOption(new Option("--nat", "put the last host behind an IPv4 NAT router").conflicts(["underlay", "docker"]))
    .option(
      "--mtu <bytes>",
      "path MTU between hosts; larger packets are silently dropped, although the hosts' links report MTU 1500",
      integerInRange(1280, 1500),
    )
    .option(
      "--delay <duration>",
      "one-way delay between hosts, such as 20ms; requires sch_netem",
      durationInRange(1, 1000, "ms"),
    )
    .option("--masters <count>", "number of masters (default: 1, or 3 with --zk)", integerInRange(1, MAX_NODES))
    .option("--zk", "start ZooKeeper to store the masters' allocations")
    .option("--static", "use a nodes file instead of gossip and masters")
    .option("--docker", "run a Docker engine on every host; access it with `lab exec --node HOST -- docker ...`")
    .option("--l7", "run a layer 7 load balancer (HAProxy) on every host; define routes with `lab run --label`")
    .addOption(new Option("--encrypt", "require WireGuard between the hosts").conflicts("static"))
    .option("--json", "print JSON")
    .action(async (options: UpOptions, self: Command) => {
      const {
        lab: name,
        nodes,
        overlay: overlays = [],
        ipv4Only = false,
        underlay,
        zk = false,
        docker = false,
        l7 = false,
      } = options;
      const { masters = zk ? 3 : 1, nat = false, mtu, delay } = options;
      const isStatic = options.static === true;
      if (isStatic && (zk || options.masters !== undefined)) self.error("error: a static lab has no masters");
      const cluster = isStatic ? undefined : { masters, zooKeeper: zk };
      const stop = new AbortController();
      const interrupt = (by: NodeJS.Signals) =>
        stop.abort(new NetError("unavailable", { tried: `bring up lab ${name}`, reason: `stopped by ${by}` }));
      process.on("SIGINT", interrupt).on("SIGTERM", interrupt).on("SIGHUP", interrupt);
      const { signal } = stop;
      const context = createLabContext(app);
      const features = { docker, l7, encrypt: options.encrypt === true };
      await labUp(context, {
        name,
        nodes,
        overlays,
        ipv4Only,
        underlay,
        nat,
        mtu,
        delay,
        cluster,
        ...features,
        signal,
      });
      const { record } = openLab(context.root, name);
      show(app.out, options.json === true, { name, nodes: record.nodes }, () => [`lab ${name} is up`]);
    });
}

interface RunOptions {
  readonly lab: string;
  readonly node: string;
  readonly name: string;
  readonly overlay: string;
  readonly publish?: readonly PortMapping[];
  readonly task?: string;
  readonly vip?: readonly string[];
  readonly label?: readonly (readonly [name: string, value: string])[];
  readonly attach?: boolean;
  readonly json?: boolean;
}

function addRun(lab: Command, app: App): void {
  lab
    .command("run")
    .description("start a container on a host")
    .requiredOption("--node <host>", "host number or name")
    .requiredOption("--name <name>", "container name", containerName)
    .option("--lab <name>", "lab name", labName, DEFAULT_LAB)
    .option("--overlay <name>", "overlay to attach the container to", DEFAULT_OVERLAY)
    .option(
      "--publish <port>",
      "publish a container port as [ADDRESS:]HOST_PORT:CONTAINER_PORT[/PROTOCOL]; repeatable",
      repeatable(parsePublish),
    )
    .option(
      "--task <name>",
      "task name, which several containers can share (default: the container name)",
      containerName,
    )
    .option("--vip <label>", "virtual IP as NAME:PORT; repeatable", repeatable(parseVip))
    .option("--label <name=value>", "layer 7 load balancer label; repeatable", repeatable(parseLabel))
    .option("--attach", "attach the terminal to the command; stop the container when the command exits")
    .option("--json", "print JSON")
    .argument("<command...>", "command to run in the container, after --")
    .action(async (command: string[], options: RunOptions) => {
      const context = createLabContext(app);
      const opened = openLab(context.root, options.lab);
      const { name, overlay, publish = [], vip: vips = [], attach = false, json = false } = options;
      const labels = Object.fromEntries(options.label ?? []);
      const node = findLabNode(opened, options.node);
      const container = { name, task: options.task ?? name, node, overlay, command, publish, vips, labels, attach };
      const { record, exited } = await runContainer(context, opened, container);
      if (attach) {
        app.exitCode = await waitForExit(exited);
        await stopContainer(context, opened, name);
        return;
      }
      show(app.out, json, record, ({ addresses = [] }) => [
        `${name} runs on ${node.name} at ${addresses.join(" ")}`,
        ...publish.map((port) => `${formatPort(port)} is published on ${node.name}`),
      ]);
    });
}

/** Validates a label such as `/shop:80`. The port is also used as the container port. */
function parseVip(label: string): string {
  const port = Number(/^.+:([1-9]\d{0,4})$/.exec(label)?.[1]);
  if (port <= 65_535) return label;
  throw new InvalidArgumentError("expected a name or address and a port, such as shop:80");
}

function parseLabel(text: string): readonly [name: string, value: string] {
  const [, name, value] = /^([^=]+)=(.*)$/.exec(text) ?? [];
  if (name !== undefined && value !== undefined) return [name, value];
  throw new InvalidArgumentError("expected NAME=VALUE, such as HAPROXY_0_VHOST=shop.example");
}

/** Waits for a foreground command's exit status. Ignores Ctrl-C, so that this process survives to clean up. */
async function waitForExit(exited: Promise<number>): Promise<number> {
  const ignore = () => {};
  process.on("SIGINT", ignore);
  try {
    return await exited;
  } finally {
    process.off("SIGINT", ignore);
  }
}

interface ExecOptions {
  readonly lab: string;
  readonly name?: string;
  readonly node?: string;
}

function addExec(lab: Command, app: App): void {
  lab
    .command("exec")
    .description("run a command in a container or on a host, and return its exit status, or 1 if it cannot start")
    .option("--name <name>", "container name", containerName)
    .option("--node <host>", "host number or name")
    .option("--lab <name>", "lab name", labName, DEFAULT_LAB)
    .argument("<command...>", "command to run, after --")
    .action(async (command: string[], { lab: labName, name, node }: ExecOptions, self: Command) => {
      if ((name === undefined) === (node === undefined)) self.error("error: specify either --name or --node");
      const context = createLabContext(app);
      const opened = openLab(context.root, labName);
      const target = name === undefined ? { node: node ?? "" } : { name };
      await execute(context.kernel, planExec(context.files, opened, target, command));
    });
}

function addStatus(lab: Command, app: App): void {
  lab
    .command("status")
    .description("show hosts, agents, containers and tunnel traffic; exits 1 if a host is unhealthy")
    .option("--lab <name>", "lab name", labName, DEFAULT_LAB)
    .option("--json", "print JSON")
    .action(async ({ lab: name, json = false }: { lab: string; json?: boolean }) => {
      const context = createLabContext(app);
      const status = await collectLabStatus(context, openLab(context.root, name), Date.now());
      show(app.out, json, status, formatLabStatus);
      if (!status.healthy) app.exitCode = EXIT.bad;
    });
  lab
    .command("list")
    .description("list running and partially started labs")
    .option("--json", "print JSON")
    .action(({ json = false }: { json?: boolean }) => {
      const names = listLabNames(app.settings().config.lab_dir);
      show(app.out, json, names, () => (names.length === 0 ? ["no lab is up"] : names));
    });
}

function addStop(lab: Command, app: App): void {
  lab
    .command("stop")
    .description("stop a container and release its addresses and ports")
    .requiredOption("--name <name>", "container name", containerName)
    .option("--lab <name>", "lab name", labName, DEFAULT_LAB)
    .option("--json", "print JSON")
    .action(async ({ lab: labName, name, json = false }: { lab: string; name: string; json?: boolean }) => {
      const context = createLabContext(app);
      await stopContainer(context, openLab(context.root, labName), name);
      show(app.out, json, { name, stopped: true }, () => [`${name} is stopped`]);
    });
}

interface UiOptions {
  readonly lab: string;
  readonly node: string;
  readonly port: number;
  readonly json?: boolean;
}

function addUi(lab: Command, app: App): void {
  lab
    .command("ui")
    .description("serve a lab host's web UI on this machine until interrupted")
    .option("--node <host>", "host number or name", "1")
    .option("--port <number>", "loopback port to listen on; 0 selects a free port", integerInRange(0, 65_535), 0)
    .option("--lab <name>", "lab name", labName, DEFAULT_LAB)
    .option("--json", "print JSON")
    .action(async ({ lab: labName, node, port, json = false }: UiOptions) => {
      const { kernel, root } = createLabContext(app);
      const { netns } = findLabNode(openLab(root, labName), node);
      const apiPort = NODE_SETTINGS.api_port.fallback;
      const server = await inNamespace(kernel, netns, (inside) =>
        serveLabPage((action) => inside.enter(action), apiPort, port),
      );
      show(app.out, json, { page: `http://127.0.0.1:${server.port}/ui/` }, ({ page }) => [page]);
      await new Promise<void>((end) => {
        process.once("SIGTERM", () => end());
        process.once("SIGINT", () => end());
      });
      await server.stop();
    });
}

function addDown(lab: Command, app: App): void {
  lab
    .command("down")
    .description("stop a lab and remove all its resources, even after a failed start")
    .option("--lab <name>", "lab name", labName, DEFAULT_LAB)
    .option("--json", "print JSON")
    .action(async ({ lab: name, json = false }: { lab: string; json?: boolean }) => {
      const { processes, namespaces } = await labDown(createLabContext(app), name);
      show(app.out, json, { name, processes, namespaces }, () => [
        `lab ${name} is down: ${formatCount(processes, "process")} stopped, ${formatCount(namespaces, "namespace")} removed`,
      ]);
    });
}
