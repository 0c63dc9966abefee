import { existsSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { expect } from "chai";
import { useClusterLab } from "../support/lab/cluster.ts";
import { expectProblems } from "../support/lab/small-disk.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDocker } from "../support/machine/docker-engines.ts";
import { imageScript, nameServer } from "../support/machine/image.ts";
import { isProcessAlive } from "../support/machine/process-state.ts";
import { pick, seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { PROBE_SECONDS, pollUntil, retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const IMAGE = "busybox:test";
/** The host whose files are damaged. Host 1 has the client. */
const HOST = 2;
/** Docker's IPAM allocates on the first network, and the driver on the second. */
const DOCKER_NETWORKS = ["dcos", "shop"];
/** A node that is still not healthy after this time is taken to need an operator. */
const RECOVERY_MS = 45_000;
/** Each test damages dozens of files. */
const SUITE_LIMIT_MS = 6 * TEST_LIMIT_MS;

const random = seededRandom(SEED);
const garble = (byte: number): number => (random() < 0.5 ? byte : Math.floor(random() * 256));
const DAMAGES = {
  delete: (path: string) => rmSync(path),
  empty: (path: string) => writeFileSync(path, ""),
  truncate: (path: string) => writeFileSync(path, readFileSync(path).subarray(0, statSync(path).size >> 1)),
  garble: (path: string) => writeFileSync(path, readFileSync(path).map(garble)),
};
const KINDS = Object.keys(DAMAGES) as (keyof typeof DAMAGES)[];

const listFiles = (cwd: string): string[] =>
  existsSync(cwd) ? [...new Bun.Glob("**/*").scanSync({ cwd, dot: true, absolute: true })].sort() : [];

restAtFullLevel();

describeDocker("a host with running containers, whose state files are damaged", [], function () {
  this.timeout(SUITE_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  let leases = "";
  let records = "";
  /** The address of each server. Policies close `vault` and `db`. */
  const servers = { open: "", vault: "", db: "" };
  let newcomers = 0;

  const docker = (...args: string[]) => lab.onHost(HOST, "docker", ...args);
  const runDocker = (name: string, network: string) =>
    docker("run", "-d", "--stop-signal", "KILL", "--name", name, "--network", network, IMAGE, ...nameServer(name));
  const runCni = (name: string, ...options: string[]) =>
    lab.labs.ok(
      ...["lab", "run", "--node", String(HOST), "--name", name, ...options],
      ...["--", "dcos-net", "lab", "serve", "--text", name],
    );
  const connects = (address: string): Promise<boolean> =>
    lab
      .inContainer("client", "dcos-net", "lab", "fetch", "--timeout", String(PROBE_SECONDS), `http://${address}/`)
      .then(
        () => true,
        () => false,
      );
  const isHealthy = async (): Promise<boolean> => (await lab.tryRun(HOST, "status")).status === 0;

  /** Lists the addresses of all running containers on the host, as their runtimes report them. */
  async function listAddresses(): Promise<string[]> {
    const ids = (await docker("ps", "--quiet")).trim().split("\n");
    const format = "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{.GlobalIPv6Address}} {{end}}";
    const ofDocker = (await docker("inspect", "--format", format, ...ids)).match(/\S+/g) ?? [];
    const ofCni = (await lab.status()).containers.filter(
      ({ node, state }) => node === `n${HOST}` && state === "running",
    );
    return [...ofDocker, ...ofCni.flatMap(({ addresses }) => addresses)];
  }

  /** Starts and removes one container on each network. Returns the errors of those that were refused. */
  async function tryNewcomers(damage: string, dockerNetworks = DOCKER_NETWORKS): Promise<string[]> {
    const name = `new${newcomers++}`;
    const starts = await Promise.allSettled([
      runCni(name),
      ...dockerNetworks.map((network) => runDocker(`${name}-${network}`, network)),
    ]);
    const addresses = await listAddresses();
    expect(addresses, `addresses after ${damage}`).to.deep.equal([...new Set(addresses)]);
    if (starts[0].status === "fulfilled") await lab.labs.ok("lab", "stop", "--name", name);
    for (const network of dockerNetworks)
      await lab.labs.exec({ node: String(HOST) }, "docker", "rm", "-f", `${name}-${network}`);
    return starts.flatMap((start) => (start.status === "rejected" ? String(start.reason) : []));
  }

  async function expectPolicies(damage: string): Promise<void> {
    const reached = await Promise.all([servers.vault, servers.db].map(connects));
    expect(reached, `access to the closed servers after ${damage}`).to.deep.equal([false, false]);
  }

  /** Checks what `healthy` promises. */
  async function expectService(damage: string): Promise<void> {
    await until(() => connects(servers.open), `the open server after ${damage}`);
    expect(await tryNewcomers(damage), `refusals after ${damage}`).to.deep.equal([]);
    expect(await lab.run(HOST, "policy ls"), damage)
      .to.include("vault")
      .and.to.include("db");
    await expectPolicies(damage);
  }

  /** Unlike `lab.start`, also returns if the agent refuses to start. Returns true if the agent runs. */
  async function tryStart(): Promise<boolean> {
    const script = 'setsid dcos-net --config "$1" agent >>"$2" 2>&1 </dev/null & echo $!';
    const files = [lab.path(HOST, "config.json"), lab.path(HOST, "agent.log")];
    const cniLog = `DCOS_NET_CNI_LOG_FILE=${lab.path(HOST, "cni.log")}`;
    const before = (await lab.node(HOST)).agent.pid;
    const pid = Number(await lab.onHost(HOST, "env", cniLog, "sh", "-c", script, "sh", ...files));
    await until(async () => !isProcessAlive(pid) || (await lab.node(HOST)).agent.pid !== before, "the agent's start");
    return isProcessAlive(pid);
  }

  /** Applies damage from which the host must recover by itself. */
  async function expectRecovery(description: string, isAgentKilled: boolean, apply: () => void): Promise<void> {
    const damage = `${description}, with the agent ${isAgentKilled ? "killed" : "running"}`;
    if (isAgentKilled) await lab.signal(HOST, "SIGKILL");
    apply();
    if (isAgentKilled) {
      // Only CNI works without the agent.
      await tryNewcomers(damage, []);
      await lab.start(HOST);
    }
    await Promise.all([tryNewcomers(damage), expectPolicies(damage)]);
    await until(isHealthy, `a healthy status after ${damage}`);
    await expectService(damage);
    const addresses = await listAddresses();
    await retry(() =>
      expect(
        listFiles(leases).map((path) => basename(path)),
        damage,
      ).to.include.members(addresses),
    );
  }

  /** Damages a file of the stopped agent, and starts the agent. Returns true if the host becomes healthy. */
  async function startDamaged(path: string): Promise<boolean> {
    const kind = pick(random, KINDS);
    const damage = `${kind} ${path}`;
    DAMAGES[kind](path);
    const isRunning = await tryStart();
    await expectPolicies(damage);
    const { isAccepted } = await pollUntil(isHealthy, Boolean, { limitMs: isRunning ? RECOVERY_MS : 0 });
    if (isAccepted) await expectService(damage);
    else await Promise.all([tryNewcomers(damage, isRunning ? DOCKER_NETWORKS : []), expectPolicies(damage)]);
    return isAccepted;
  }

  before(async () => {
    await lab.up("--nodes", "2", "--docker");
    [leases, records] = [lab.config(HOST)["data_dir"] ?? "", lab.config(HOST)["docker_dir"] ?? ""];
    const tar = lab.path(HOST, "rootfs.tar");
    await Bun.$`sh -ec ${imageScript(lab.path(HOST, "rootfs"), tar)}`.quiet();
    await docker("import", tar, IMAGE);
    await docker("network", "create", "--driver", "dcos", "--ipam-driver", "null", "-o", "network=shop", "shop");
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "client", "--", "sleep", "1d");
    for (const name of ["open", "vault"] as const) {
      await runCni(name, "--task", name);
      servers[name] = await lab.addressOf(name);
    }
    await runDocker("db", "dcos");
    await runDocker("api", "shop");
    servers.db = (await docker("inspect", "--format", "{{.NetworkSettings.Networks.dcos.IPAddress}}", "db")).trim();
    for (const [name, address] of Object.entries(servers)) await until(() => connects(address), `the server ${name}`);
    for (const name of ["vault", "db"]) {
      writeFileSync(lab.path(1, "policy.json"), JSON.stringify({ name, tasks: { name }, ingress: [] }));
      await lab.command(1, "policy", "apply", lab.path(1, "policy.json"));
    }
    await retry(() => expectPolicies("no damage"));
    await expectService("no damage");
  });

  it("recovers from damage to each lease file, index file and Docker record", async () => {
    for (const path of [leases, records].flatMap(listFiles)) {
      const [kind, isAgentKilled] = [pick(random, KINDS), random() < 0.5];
      // A rebuilt index can have other files.
      if (existsSync(path)) await expectRecovery(`${kind} ${path}`, isAgentKilled, () => DAMAGES[kind](path));
    }
  });

  it("recovers from damage to all of them at once", async () => {
    for (const kind of KINDS)
      await expectRecovery(`${kind} all files`, true, () =>
        [leases, records].flatMap(listFiles).forEach(DAMAGES[kind]),
      );
    for (const isAgentKilled of [false, true])
      await expectRecovery("delete the directories", isAgentKilled, () => {
        for (const path of [leases, records]) rmSync(path, { recursive: true });
      });
  });

  it("fails its status while two Docker containers have one address", async () => {
    await docker("run", "-d", "--name", "twin", "--network", "dcos", "--cap-add", "NET_ADMIN", IMAGE, "sleep", "1d");
    await docker("exec", "twin", "busybox", "ip", "address", "add", `${servers.db}/32`, "dev", "eth0");
    await retry(() => expect(lab.findings(HOST).map(({ kind }) => kind)).to.include("address-twice"));
    expect(await isHealthy()).to.equal(false);
    await docker("rm", "--force", "twin");
    await expectProblems(lab, HOST);
  });

  it("keeps addresses unique and policies enforced after damage to each other file, and reports the truth", async () => {
    const paths = listFiles(lab.path(HOST, "state"));
    const nodeId = lab.path(HOST, "state/node-id");
    for (const path of paths.filter((each) => each !== nodeId)) {
      await lab.signal(HOST, "SIGKILL");
      // The list can include a temporary file.
      if (!existsSync(path)) {
        await lab.start(HOST);
        continue;
      }
      const [content, { mode }] = [readFileSync(path), statSync(path)];
      if (await startDamaged(path)) continue;
      // An operator would restore the file from a backup.
      const { pid } = (await lab.node(HOST)).agent;
      if (pid !== undefined && isProcessAlive(pid)) await lab.signal(HOST, "SIGKILL");
      writeFileSync(path, content, { mode });
      await lab.start(HOST);
      await until(isHealthy, `a healthy status after restoring ${path}`);
    }
    // The host becomes another node without its ID, so that file comes last.
    await lab.signal(HOST, "SIGKILL");
    await startDamaged(nodeId);
  });
});
