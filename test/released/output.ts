import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { Labs } from "../support/lab/lab.ts";
import type { BareHosts } from "../support/machine/bare-hosts.ts";
import { HANG_MS, retry } from "../support/wait.ts";
import { awaitOutput, createPool, runOnce, runOnNode, WEB_SERVER, writePolicyFile, writePoolFile } from "./lab-node.ts";

/** The shape of each command's or route's output; see {@link describeShape}. */
export type Shapes = Record<string, readonly string[]>;

const TASK_NAME = "web.lab.containerip.dcos.thisdcos.directory";

const COMMANDS = [
  "ping web.lab --count 1",
  "trace l7 http://web.example.com/",
  "trace vip web.lab",
  `trace ${TASK_NAME}`,
  "overlay peers",
  "overlay show",
  "overlay explain 9.0.1.2",
  "node ls",
  "node show n2",
  "task ls",
  "task show web",
  "vip ls",
  "vip show web.lab",
  "l7 ls",
  "pool list",
  "pool show edge",
  "pool status edge",
  "pool endpoints edge",
  `dns query ${TASK_NAME}`,
  "dns zones",
  "config show",
  "cni config podman",
  "status",
  "ui",
  "version",
];

/** The commands and routes for the objects in the cluster definition. */
const DEFINITION = {
  additions: ["network create blue", "binding add web.example.com lab", "config set network_pool 10.200.0.0/14"],
  queries: [
    "network ls",
    "network inspect dcos",
    "binding ls",
    "config get network_pool",
    "config check",
    "policy ls",
    "policy show web",
    "policy check idle web 80",
    "secret ls",
    "store show",
    "encryption status",
  ],
  routes: ["/v1/networks", "/v1/bindings", "/v1/policies", "/v1/secrets", "/v1/store", "/v1/encryption"],
  removals: ["network rm blue", "binding rm web.example.com", "config unset network_pool"],
};

/** Their exit status depends on the machine, or reports the damaged lease. */
const CHECKS = ["dns resolvconf", "preflight", "ipam show", "ipam check", "ipam gc --network dcos --dry-run"];

const ROUTES = [
  "/",
  "/health",
  "/overlay-master/state",
  "/overlay-agent/overlay",
  "/v1/nodes",
  "/v1/vips",
  "/v1/l7",
  "/v1/pools",
  "/v1/pools/edge",
  "/v2/pools",
  "/v1/tasks",
  "/v1/facts",
  "/v1/version",
  `/v1/hosts/${TASK_NAME}`,
  "/v1/records",
  "/v1/dns/zones",
  `/v1/dns/query?name=${TASK_NAME}`,
  "/v1/no-such-route",
];

/** Starts a two-node lab and collects the shapes of `--json` output, API responses and metrics. */
export async function collectLabShapes(labs: Labs): Promise<Shapes> {
  const shapes: Shapes = {};
  const add = (name: string, json: string): void => {
    if (json === "") throw new Error(`${name} printed nothing`);
    shapes[name] = describeShape(JSON.parse(json));
  };
  const addCommand = async (command: string, ...paths: string[]): Promise<void> =>
    add(command, await awaitOutput(labs, 1, [command, ...paths, "--json"].join(" ")));
  const addChange = async (command: string, ...words: string[]): Promise<void> =>
    add(command, await runOnce(labs, 1, [command, ...words, "--json"].join(" ")));
  const get = (path: string): Promise<string> =>
    Bun.$`nsenter --net=${join(labs.root, "lab/n1/netns")} curl -sS --noproxy '*' ${`http://127.0.0.1:62080${path}`}`.text();

  await labs.ok("lab", "up", "--nodes", "2", "--l7");
  const inactiveCacheShape = await describeInactiveCache(labs);
  add("lab run", await labs.ok("lab", "run", "--json", "--node", "2", ...WEB_SERVER));
  await labs.ok("lab", "run", "--node", "1", "--name", "idle", "--", "sleep", "1h");
  add("pool create", await createPool(labs));
  for (const verb of ["diff", "update"]) await addCommand(`pool ${verb}`, writePoolFile(labs));
  // These fields appear only after the first path probe, and after the pool has registered its own task.
  await awaitOutput(labs, 1, "node ls --json", '"delayMs"');
  await awaitOutput(labs, 1, "task ls --json", '"mode": "host"');
  for (const command of COMMANDS) await addCommand(command);
  shapes["status"] = [...new Set([...(shapes["status"] ?? []), ...inactiveCacheShape])].sort();
  // The recordings explain a duration that is now retired.
  add("config explain resync_ms", await awaitOutput(labs, 1, "config explain l7_drain_ms --json"));
  await addChange("overlay backup", join(labs.root, "lab/backup.json"));
  for (const path of ROUTES) add(`GET ${path}`, await get(path));
  shapes["GET /metrics"] = describeMetrics(await get("/metrics"));
  for (const verb of ["status", "list"]) add(`lab ${verb}`, await labs.ok("lab", verb, "--json"));
  add("lab fetch", await awaitOutput(labs, 1, "lab fetch --json http://127.0.0.1:8088/"));

  await addChange("drain task web", "--force");
  for (const command of ["drain ls", "facts"]) await addCommand(command);
  // The parts of a workload keep their shapes under their own kinds.
  for (const kind of ["task", "host-ports"]) {
    const printed = await awaitOutput(labs, 1, `facts --kind ${kind} --json`, `"kind": "${kind}"`);
    for (const [name, json] of Object.entries({ facts: printed, "GET /v1/facts": await get(`/v1/facts?kind=${kind}`) }))
      shapes[name] = [...new Set([...(shapes[name] ?? []), ...describeShape(JSON.parse(json))])].sort();
  }
  add("GET /v1/drains", await get("/v1/drains"));
  for (const command of ["drain task web --off", "pool delete edge"]) await addChange(command);

  await addChange("policy apply", writePolicyFile(labs), `--wait ${HANG_MS / 1000}`);
  for (const command of DEFINITION.additions) await addChange(command);
  for (const command of DEFINITION.queries) await addCommand(command);
  for (const path of DEFINITION.routes) add(`GET ${path}`, await get(path));
  await addChange("policy rm web", `--wait ${HANG_MS / 1000}`);
  for (const command of DEFINITION.removals) await addChange(command);

  writeFileSync(join(labs.root, "lab/n1/tasks/invalid.json"), "{");
  // Findings are cached briefly, so the file appears among the warnings before its finding does.
  await awaitOutput(labs, 1, "status --json", "source-failing");
  add("GET /v1/findings", await get("/v1/findings"));
  writeFileSync(join(labs.root, "lab/n1/leases/dcos/9.0.0.9"), "");
  for (const command of CHECKS) add(command, (await runOnNode(labs, 1, `${command} --json`)).stdout);

  // `cleanup` refuses to run beside an agent, so point it at an empty run directory.
  const env = [`DCOS_NET_RUN_DIR=${labs.root}/none`, `DCOS_NET_CONFIG=${labs.root}/lab/n1/config.json`];
  const cleanup = ["dcos-net", "cleanup", "--dry-run", "--json"];
  add("cleanup --dry-run", (await labs.run("lab", "exec", "--node", "1", "--", "env", ...env, ...cleanup)).stdout);
  return shapes;
}

/** The recordings have states of the flow cache that a node with containers does not report by default. */
async function describeInactiveCache(labs: Labs): Promise<string[]> {
  const describeState = (state: string) =>
    retry(async () => {
      const shape = describeShape(JSON.parse(await awaitOutput(labs, 1, "status --json")));
      expect(shape).to.include(`.agent.flowCache.state = ${state}`);
      return shape.filter((entry) => /^\.agent\.(?:flowCache|shortcut)\./.test(entry));
    });
  const path = join(labs.root, "lab/n1/config.json");
  const configure = async (text: string) => {
    writeFileSync(path, text);
    const { agent } = (await labs.status()).nodes[0] ?? {};
    if (agent?.pid === undefined) throw new Error("n1 has no agent");
    process.kill(agent.pid, "SIGHUP");
  };
  const [idle, original] = [await describeState("idle"), readFileSync(path, "utf8")];
  await configure(JSON.stringify({ ...JSON.parse(original), flow_cache: "off" }));
  const off = await describeState("off");
  await configure(original);
  return [...idle, ...off];
}

/** Runs `init` on the first host and `join` on the second, and collects the shapes of their output. */
export async function collectJoinShapes({ a, b }: BareHosts): Promise<Shapes> {
  // Plaintext causes a warning, whose shape is recorded too.
  const init: unknown = JSON.parse(await a.must("dcos-net init --no-encrypt --json"));
  const created: { token: string } = JSON.parse(await a.must("dcos-net token create --uses 2 --json"));
  const joined: unknown = JSON.parse(await b.must(`dcos-net join ${a.address} --token ${created.token} --json`));
  return {
    init: describeShape(init),
    "token create": describeShape(created),
    join: describeShape(joined),
    "token ls": describeShape(JSON.parse(await a.must("dcos-net token ls --json"))),
    "token revoke": describeShape(JSON.parse(await a.must("dcos-net token revoke --all --json"))),
  };
}

/** Keys that appear only after a failure, which depends on the machine. */
const CONDITIONAL = /\.(?:problem|remedy|reason|lastFailure|failures\.\w+|said) /;
/** Keys whose values are enumerations, not prose. */
const ENUMERATED = /\.(?:code|did|hop|kind|liveness|mode|protocol|role|rtype|severity|state|status|target|unit)$/;

/** Lists each path in a JSON value with its type (`[].name string`) and any enumerated value (`[].role = agent`). */
export function describeShape(root: unknown): string[] {
  const found = new Set<string>();
  const visit = (value: unknown, path: string): void => {
    if (Array.isArray(value)) {
      found.add(`${path} list`);
      for (const item of value) visit(item, `${path}[]`);
    } else if (typeof value === "object" && value !== null) {
      for (const [key, item] of Object.entries(value)) visit(item, `${path}.${key}`);
    } else {
      found.add(`${path} ${typeof value}`);
      if (typeof value === "string" && ENUMERATED.test(path)) found.add(`${path} = ${value}`);
    }
  };
  visit(root, "");
  return [...found].filter((entry) => !CONDITIONAL.test(entry)).sort();
}

/** Lists the name and type of each metric in a Prometheus text page. */
function describeMetrics(page: string): string[] {
  return (page.match(/(?<=^# TYPE ).*/gm) ?? []).toSorted();
}
