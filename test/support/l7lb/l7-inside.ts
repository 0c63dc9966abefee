import { spawnSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { Config } from "../../../agent/config/config.ts";
import { identifyProcess } from "../../../agent/host/process.ts";
import { SCHEMA } from "../../../cli/features.ts";
import { tasksOfApp } from "../../../inventory/adapters/mesos/marathon-apps.ts";
import type { Task } from "../../../inventory/task.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { RunningL7 } from "../../../l7lb/agent/start.ts";
import { listBackendEntries } from "../../../l7lb/report.ts";
import { systemClock } from "../../../lib/clock.ts";
import { createJsonLog } from "../../../lib/log.ts";
import { nodeFact, taskFact } from "../cluster/facts.ts";
import { until } from "../wait.ts";
import type { L7Answer, L7Case, L7Result } from "./l7-case.ts";
import { sendRequest } from "./l7-request.ts";
import { localFacts, sourceOf } from "./source.ts";

// Usage: bun l7-inside.ts DIRECTORY
// Runs DIRECTORY/cases.json against a real HAProxy in a private network namespace and writes DIRECTORY/results.json.

const MARATHON_PORT = 8080;
const STANDALONE = { login: {}, requiresHealthResults: false, assignedPorts: undefined, ownApplication: undefined };
const [directory = ""] = process.argv.slice(2);
const cases = JSON.parse(readFileSync(`${directory}/cases.json`, "utf8")) as readonly L7Case[];
ip("link set lo up");
const results: L7Result[] = [];
for (const [index, each] of cases.entries()) results.push(await runCase(each, `${directory}/${index}`));
writeFileSync(`${directory}/results.json`, JSON.stringify(results));
process.exit(0);

/** Remaps a task's ports to avoid conflicts with the load balancer, which shares its network namespace. */
function apart({ ports, discovery, ...task }: Task): Task {
  const move = (port: number): number => (port < 30_000 ? port + 30_000 : port);
  return {
    ...task,
    ports: ports.map(({ host, container, ...port }) => {
      return { ...port, ...(host && { host: move(host) }), ...(container && { container: move(container) }) };
    }),
    ...(discovery && {
      discovery: { ...discovery, ports: discovery.ports.map((port) => ({ ...port, number: move(port.number) })) },
    }),
  };
}

async function runCase(each: L7Case, directory: string): Promise<L7Result> {
  const tasks = each.apps.flatMap((app) =>
    tasksOfApp(app)
      .map(apart)
      .map((task) => ({ task, app: app.id })),
  );
  const clients = each.requests.flatMap(({ from }) => from ?? []);
  for (const address of new Set([...tasks.flatMap(({ task }) => addressesOf(task)), ...clients])) {
    ip(`address replace ${address}/${address.includes(":") ? "128 nodad" : 32} dev lo`);
  }
  const servers = [...tasks.flatMap(({ task, app }) => echoes(task, app, each)), marathonOf(each.apps)];
  await Promise.all(servers.map((server) => server.ready));
  const certificates = makeCertificates(each, `${directory}/certificates`);
  const log: string[] = [];
  const write = createJsonLog(
    "test",
    "info",
    () => new Date(),
    (line) => void log.push(line),
  );
  const facts = localFacts("balancer", write);
  facts.view.apply([
    { type: "put", fact: nodeFact("balancer") },
    ...tasks.map(({ task }) => ({ type: "put", fact: taskFact("balancer", task) }) as const),
  ]);
  const running = new RunningL7({
    clock: systemClock,
    config: configOf(each, directory),
    files: linuxFiles,
    log: write,
    source: sourceOf(facts, ["192.0.2.1"]),
    ...(each.templates && { standalone: { ...STANDALONE, templates: each.templates } }),
  });
  try {
    await until(
      () => log.some((line) => /balancer started/.test(line)),
      () => `${each.name}: no balancer\n${log.join("")}`,
    );
    // A task without a passing result from Marathon receives requests only after HAProxy's first check.
    await until(async () => {
      const pools = [...running.pools()];
      await Promise.all(pools.map(({ balancer }) => balancer()?.refresh()));
      const entries = pools.flatMap(listBackendEntries).flatMap((backend) => backend.servers);
      return entries.every(({ health, lastCheck }) => health !== "starting" || lastCheck !== undefined);
    }, `${each.name}: a first check is missing`);
    await Bun.sleep((each.wait_seconds ?? 0) * 1000);
    const maxCount = Math.max(
      1,
      ...Map.groupBy(tasks, ({ app }) => app)
        .values()
        .map((list) => list.length),
    );
    const answers: (readonly L7Answer[])[] = [];
    for (const request of each.requests) {
      const found = await Promise.all(
        Array.from({ length: 2 * maxCount }, () =>
          sendRequest(request, (print) => certificates.get(print) ?? "unknown"),
        ),
      );
      answers.push(found);
    }
    return { answers, problems: [...running.pools()].flatMap(({ problems }) => [...problems()]) };
  } finally {
    await running.stop();
    const pid = Number(readFileSync(`${directory}/run/l7/${poolOf(each)}/haproxy.pid`, "utf8"));
    process.kill(pid, "SIGTERM");
    while (identifyProcess(pid) !== undefined) await Bun.sleep(5);
    for (const server of servers) server.close();
    rmSync(directory, { recursive: true, force: true });
  }
}

function ip(words: string): void {
  const { status, stderr } = spawnSync("ip", words.split(" "));
  if (status !== 0) throw new Error(`ip ${words}: ${stderr}`);
}

function addressesOf({ agent, addresses }: Task): string[] {
  return [...agent.addresses, ...addresses.map(({ address }) => address)];
}

/** Starts an echo server on every endpoint at which a task port could be reached. */
function echoes(task: Task, app: string, { server_answers: serverAnswers = {} }: L7Case) {
  const endpoints = task.ports.flatMap(({ host, container }, index) => [
    ...(host === undefined ? [] : task.agent.addresses.map((address) => ({ address, port: host, index }))),
    ...(container === undefined ? [] : task.addresses.map(({ address }) => ({ address, port: container, index }))),
  ]);
  const distinct = new Map(endpoints.map((directory) => [`${directory.address}:${directory.port}`, directory]));
  return [...distinct].flatMap(([name, { address, port, index }]) => {
    const answers = serverAnswers[name];
    if (answers === "refuses") return [];
    const server = createServer((request, response) => {
      const path = request.url ?? "";
      response.statusCode = answers?.[path.replace(/\?.*/, "")] ?? 200;
      const names = new Map<string, string | string[]>();
      for (let at = 0; at < request.rawHeaders.length; at += 2) {
        const [key = "", value = ""] = request.rawHeaders.slice(at, at + 2);
        const before = names.get(key.toLowerCase());
        names.set(key.toLowerCase(), before === undefined ? value : [before, value].flat());
      }
      names.delete("connection");
      response.end(
        JSON.stringify({ task: `${task.id}/${index}`, app, seen: { path, headers: Object.fromEntries(names) } }),
      );
    });
    return [listening(server, port, address)];
  });
}

function listening(server: ReturnType<typeof createServer>, port: number, address: string) {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  // Two recorded tasks can share a Docker bridge address, which is never used from another host.
  server.on("error", (error: Error & { code?: string }) => (error.code === "EADDRINUSE" ? resolve() : reject(error)));
  server.listen(port, address, () => resolve());
  return { ready: promise, close: () => void server.close() };
}

function marathonOf(apps: L7Case["apps"]) {
  const server = createServer(({ url = "" }, response) => {
    if (url.startsWith("/v2/events")) response.write("\r\n");
    else if (url === "/v2/info") response.end(JSON.stringify({ name: "marathon" }));
    else response.end(JSON.stringify({ apps }));
  });
  return listening(server, MARATHON_PORT, "127.0.0.1");
}

function makeCertificates(each: L7Case, into: string): Map<string, string> {
  mkdirSync(into, { recursive: true });
  const files = { "/etc/ssl/cert.pem": ["*"], ...each.certificates };
  return new Map(
    Object.entries(files).map(([path, names]) => {
      const file = `${into}/${path.slice(path.lastIndexOf("/") + 1)}`;
      const subject = ["-subj", `/CN=${names[0]}`, "-addext", `subjectAltName=DNS:${names.join(",DNS:")}`];
      const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"];
      const { status, stderr } = spawnSync("openssl", [
        "req",
        "-x509",
        ...key,
        ...subject,
        "-keyout",
        file,
        "-out",
        `${file}.crt`,
      ]);
      if (status !== 0) throw new Error(String(stderr));
      const certificate = readFileSync(`${file}.crt`, "utf8");
      writeFileSync(file, `${certificate}${readFileSync(file, "utf8")}`);
      rmSync(`${file}.crt`);
      return [new X509Certificate(certificate).fingerprint256, path];
    }),
  );
}

function argumentsOf({ arguments: given }: L7Case, name: string): string[] {
  return given.flatMap((word, index) => (given[index - 1] === name ? [word] : []));
}

function poolOf(each: L7Case): string {
  const [group = ""] = argumentsOf(each, "--group");
  return group === "*" ? "all" : group;
}

function configOf(each: L7Case, directory: string): Config {
  const defaults = Object.fromEntries(Object.entries(SCHEMA).map(([key, { fallback }]) => [key, fallback])) as Config;
  const isApart = each.arguments.includes("--dont-bind-http-https");
  return {
    ...defaults,
    l7: "on",
    run_dir: `${directory}/run`,
    state_dir: `${directory}/state`,
    l7_certificates: `${directory}/certificates`,
    l7_templates: each.name.startsWith("template-") ? "on" : "off",
    l7_groups: argumentsOf(each, "--group").join(","),
    l7_marathon: `http://127.0.0.1:${MARATHON_PORT}`,
    ...(isApart && { l7_http_port: 0, l7_https_port: 0 }),
  };
}
