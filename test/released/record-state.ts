import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { createSelfSigned } from "../../l7lb/tls/make.ts";
import { withImage } from "../../scripts/demo-docker.ts";
import { DcosCluster } from "../support/dcos/dcos-host.ts";
import { ClusterLab } from "../support/lab/cluster.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";
import { awaitOutput, createPool, runOnce, WEB_SERVER, writePolicyFile } from "./lab-node.ts";
import { captureRpc } from "./record-rpc.ts";
import { captureJoin } from "./record-wire.ts";
import type { Recording } from "./recording.ts";

const NODES = [1, 2, 3];

const DEFINITION_CHANGES = [
  "secret rotate",
  "encryption set preferred",
  "network create blue --internal",
  "network create red --isolated",
  "binding add web.example.com lab",
  "config set network_pool 10.200.0.0/14",
];

const COMPOSE_FILE = `services:
  cart:
    image: busybox
    command: httpd -f
`;
const PLACED_COMPOSE_FILE = `${COMPOSE_FILE}  db:
    image: busybox
    command: httpd -f
`;

/** Records the files of a three-node cluster that uses every feature, and the commands that report on them. */
export async function recordState(recording: Recording): Promise<void> {
  const lab = new ClusterLab();
  const run = (command: string, expected = ""): Promise<string> => awaitOutput(lab.labs, 1, command, expected);
  const change = (command: string): Promise<string> => runOnce(lab.labs, 1, command);
  try {
    await lab.up("--nodes", "3", "--l7", "--docker");
    await enableAcme(lab);
    await startContainers(lab);
    await createPool(lab.labs);
    await change("drain task idle3 --force");
    await run("facts --kind certificate --json", "fingerprint");

    for (const command of DEFINITION_CHANGES) await change(command);
    await change(`policy apply ${writePolicyFile(lab.labs)}`);
    await lab.inContainer("idle1", "dcos-net", "lab", "fetch", `http://${await lab.addressOf("web")}/`);
    await run("policy denied --json", "idle1");
    await recordCompose(lab, recording, "store", COMPOSE_FILE);
    await recordCompose(lab, recording, "placed", PLACED_COMPOSE_FILE, "--here", "cart");
    recording.write("rpc.json", await captureRpc(lab));
    recording.copy(lab.config(1)["cluster_secret_file"] ?? "", "secret");

    await change("token create");
    await change("token revoke --all");
    const { token } = JSON.parse(await change("token create --uses 2 --json"));
    recording.write("join.json", await captureJoin(lab.path(1, "netns"), token));

    for (const command of ["node ls", "vip ls", "drain ls", "pool list", "policy show", "binding ls", "network ls"]) {
      recording.write(`${command.replace(" ", "-")}.json`, await run(`${command} --json`));
    }
    recording.write("backup.json", await run("overlay backup -"));
    recording.copy(lab.path(1, "run/status.json"), "n1/run/status.json");
    recording.copy(lab.path(1, "docker/state"), "n1/docker");
    for (const node of NODES) {
      recording.write(`ipam-n${node}.json`, await awaitOutput(lab.labs, node, "ipam show --json"));
      await lab.signal(node, "SIGTERM");
      for (const name of ["state", "leases", "tasks"]) recording.copy(lab.path(node, name), `n${node}/${name}`);
    }
    await recordCrash(lab, recording);
  } finally {
    await lab.close();
  }
}

/** Starts Pebble on the first node and restarts that node's agent as its client. `lab down` stops Pebble. */
async function enableAcme(lab: ClusterLab): Promise<void> {
  const [pem, config] = [lab.path(1, "pebble.pem"), lab.path(1, "pebble.json")];
  writeFileSync(pem, createSelfSigned("localhost", Date.now()));
  const pebble = { listenAddress: "127.0.0.1:14000", certificate: pem, privateKey: pem };
  writeFileSync(config, JSON.stringify({ pebble }));
  const start = 'PEBBLE_VA_NOSLEEP=1 PEBBLE_VA_ALWAYS_VALID=1 setsid pebble -config "$0" >/dev/null 2>&1 &';
  await lab.onHost(1, "sh", "-c", start, config);
  await lab.signal(1, "SIGTERM");
  lab.configure(1, {
    ...lab.config(1),
    l7_acme: "https://localhost:14000/dir",
    l7_acme_names: "acme.test",
    l7_acme_authorities: pem,
  });
  await lab.start(1);
}

async function startContainers(lab: ClusterLab): Promise<void> {
  await lab.labs.ok("lab", "run", "--node", "2", ...WEB_SERVER);
  for (const node of ["1", "3"])
    await lab.labs.ok("lab", "run", "--node", node, "--name", `idle${node}`, "sleep", "1h");
  await withImage((tar) => lab.onHost(1, "docker", "import", tar, "busybox"));
  await lab.onHost(
    1,
    ..."docker run --detach --name shop --network dcos --publish 8081:80 busybox httpd -f".split(" "),
  );
}

/** Prepares and starts a Compose project, which also gives the Docker driver a cluster network. */
async function recordCompose(
  lab: ClusterLab,
  recording: Recording,
  project: string,
  content: string,
  ...options: string[]
): Promise<void> {
  const directory = lab.path(1, project);
  mkdirSync(directory);
  writeFileSync(`${directory}/docker-compose.yml`, content);
  await lab.command(1, "compose", "prepare", directory, ...options);
  await lab.onHost(1, "sh", "-c", 'cd "$0" && docker-compose up --detach', directory);
  recording.copy(directory, `compose/${project}`);
}

/** Records the files of an agent that was killed after a change that only the snapshot's tail holds. */
async function recordCrash(lab: ClusterLab, recording: Recording): Promise<void> {
  const snapshot = lab.path(2, "state/facts.snapshot");
  const savedAt = statSync(snapshot).mtimeMs;
  await lab.start(2);
  await until(() => statSync(snapshot).mtimeMs > savedAt, "the next snapshot");
  // The directory makes all further snapshots fail.
  await retry(() => mkdirSync(`${snapshot}.part`));
  lab.setTasks(2, "shop", [{ id: "latest", name: "latest", addresses: ["9.0.1.9"] }]);
  await awaitOutput(lab.labs, 2, "task ls", "latest");
  await lab.plug(3, false);
  const results = lab.path(2, "state/reachability.json");
  await until(() => existsSync(results) && readFileSync(results, "utf8").includes("silent"), "the probe results");
  await lab.signal(2, "SIGKILL");
  for (const path of [snapshot, `${snapshot}.tail`, results]) recording.copy(path, `crashed/${basename(path)}`);
}

/** Migrates the masters and the first agent of a DC/OS cluster, and records a journal of each role. */
export async function recordMigration(recording: Recording): Promise<void> {
  const cluster = await DcosCluster.start();
  try {
    for (const host of cluster.hosts) {
      const machine = cluster.machine(host);
      await machine.script("mkdir -p /etc/dcos-net; umask 077; echo recorded-cluster-secret >/etc/dcos-net/secret");
      await machine.script("dcos-net migrate apply", { timeoutMs: TEST_LIMIT_MS });
      const journal = await machine.script("cat /var/lib/dcos-net/migration.json");
      recording.write(`migrated-${host.role}/migration.json`, journal);
      if (host.role === "agent") break;
    }
  } finally {
    await cluster.stop();
  }
}
