import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { createSelfSigned } from "../../l7lb/tls/make.ts";
import { writePoolFile } from "../released/lab-node.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { expectProblems, SmallDisk } from "../support/lab/small-disk.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDocker } from "../support/machine/docker-engines.ts";
import { imageScript } from "../support/machine/image.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const IMAGE = "busybox:test";
const LABELS = ["--label", "HAPROXY_GROUP=external", "--label", "HAPROXY_0_VHOST=*"];
const REASONS = { full: "the disk is full", "read-only": "the file system is read-only" } as const;
const buildPolicy = (name: string) => JSON.stringify({ name, tasks: { name: "vault" }, ingress: [] });

restAtFullLevel();

describeDocker("a master with every feature, whose state disk fails", ["wireguard-go", "haproxy"], function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  let disk: SmallDisk;
  let backend = "";

  const docker = (...args: string[]) => lab.labs.exec({ node: "1" }, "docker", ...args);
  const runDocker = (name: string) =>
    docker("run", "--detach", "--init", "--name", name, "--network", "dcos", IMAGE, "busybox", "sleep", "1h");
  const serve = (name: string, host: number, task: string, ...labels: string[]) =>
    lab.labs.ok(
      ...["lab", "run", "--node", String(host), "--name", name, "--task", task, "--vip", `${task}:80`, ...labels],
      ...["--", "dcos-net", "lab", "serve", "--text", name],
    );
  const fetch = (url: string, ...options: string[]) =>
    lab.inContainer("client", "dcos-net", "lab", "fetch", "--resolver", "198.51.100.1", ...options, url);
  const listLeases = () => readdirSync(`${disk.path}/leases/dcos`).filter((name) => /^\d/.test(name));
  const writeCertificate = (name: string) =>
    writeFileSync(lab.path(1, "certificates/default.pem"), createSelfSigned(name, Date.now()), { mode: 0o600 });
  const writePolicy = (name: string): string => {
    writeFileSync(lab.path(1, "policy.json"), buildPolicy(name));
    return lab.path(1, "policy.json");
  };

  /** Replaces the backend on host 2, and expects host 1 to follow with DNS and both load balancers. */
  async function expectUpdates(name: string): Promise<void> {
    await serve(name, 2, "shop", ...LABELS);
    if (backend !== "") await lab.labs.ok("lab", "stop", "--name", backend);
    backend = name;
    for (const host of [
      "shop.lab.containerip.dcos.thisdcos.directory",
      "shop.lab.l4lb.thisdcos.directory",
      "10.77.0.1",
    ])
      await retry(async () => expect(await fetch(`http://${host}/`)).to.include(name));
    const denied = fetch(`http://${await lab.addressOf("vault")}/`, "--timeout", String(PROBE_SECONDS));
    expect(await denied.catch(() => "denied")).to.equal("denied");
  }

  before(async () => {
    await lab.up("--nodes", "2", "--docker", "--encrypt", "--l7");
    await lab.signal(1, "SIGTERM");
    const state = lab.path(1, "state");
    await Bun.$`cp -a ${lab.config(1)["docker_dir"]} ${state}/docker`;
    disk = await SmallDisk.mount(lab, state);
    mkdirSync(lab.path(1, "certificates"), { recursive: true });
    writeCertificate("first.example");
    const paths = {
      data_dir: `${state}/leases`,
      docker_dir: `${state}/docker`,
      l7_certificates: lab.path(1, "certificates"),
    };
    lab.configure(1, { ...lab.config(1), ...paths });
    await lab.start(1);
    await lab.agree();
    const tar = lab.path(1, "rootfs.tar");
    await Bun.$`sh -ec ${imageScript(lab.path(1, "rootfs"), tar)}`.quiet();
    await docker("import", tar, IMAGE);
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "client", "--", "sleep", "1h");
    await serve("vault", 1, "vault");
    await lab.command(1, "policy", "apply", writePolicy("vault"));
    await lab.command(1, "pool", "create", writePoolFile(lab.labs));
    await expectUpdates("shop");
  });

  for (const fault of ["full", "read-only"] as const) {
    describe(`because it is ${fault}`, () => {
      let leases: string[];

      it("keeps serving, also after restarts, and reports one finding", async () => {
        leases = listLeases();
        expect(await runDocker(`before-${fault}`)).to.include({ status: 0 });
        await disk.break(fault);
        await expectUpdates(`${fault}-running`);
        await expectProblems(lab, 1, "disk");
        writeCertificate(`${fault}.example`);
        for (const signal of ["SIGTERM", "SIGKILL"] as const) {
          await lab.signal(1, signal);
          if (fault === "full") disk.fill();
          await lab.start(1);
          await expectUpdates(`${fault}-${signal.toLowerCase()}`);
          await expectProblems(lab, 1, "disk");
        }
        await lab.onHost(
          1,
          "docker",
          "exec",
          `before-${fault}`,
          "busybox",
          "wget",
          "-qO-",
          `http://${await lab.addressOf(backend)}/`,
        );
        const handshake = "curl -skv https://10.77.0.1/ 2>&1";
        await retry(async () => expect(await lab.shell(1, handshake)).to.include(`${fault}.example`));
      });

      it("restarts HAProxy from its saved files", async () => {
        const master = readFileSync(lab.path(1, "run/l7/external/haproxy.pid"), "utf8").trim();
        const workers = readFileSync(`/proc/${master}/task/${master}/children`, "utf8").match(/\d+/g) ?? [];
        for (const pid of [master, ...workers]) process.kill(Number(pid), "SIGKILL");
        await expectUpdates(`${fault}-haproxy`);
      });

      it("refuses changes without a trace", async () => {
        if (fault === "full") disk.fill();
        const before = await lab.run(2, "backup -");
        for (const line of [
          "config set log_level debug",
          "network create red",
          `policy apply ${writePolicy("other")}`,
          "pool delete edge",
          "binding add shop.example lab",
          "encryption set preferred",
          "secret rotate",
          "drain node n2 --force",
          "node promote n1",
          "token create",
        ])
          expect(await lab.refused(1, line), line).to.include(REASONS[fault]);
        expect(await lab.run(2, "backup -")).to.equal(before);
        const held = listLeases();
        expect((await runDocker(`during-${fault}`)).stderr).to.include(REASONS[fault]);
        const { stderr } = await lab.labs.run("lab", "run", "--node", "1", "--name", "refused", "--", "sleep", "1h");
        expect(stderr).to.include(REASONS[fault]);
        expect(listLeases()).to.have.members(held);
        await expectProblems(lab, 1, "disk");
      });

      it("follows the changes of other nodes, and stores them once the disk is repaired", async () => {
        const target = `${fault}.example`;
        await lab.run(2, `binding add ${target} lab`);
        expect(await lab.run(1, "binding ls")).to.include(target);
        expect(await docker("rm", "--force", `before-${fault}`)).to.include({ status: 0 });
        await disk.repair(fault);
        await retry(() => expect(readFileSync(`${disk.path}/definition`, "utf8")).to.include(target));
        await retry(() => lab.run(2, `network create ${fault}`));
        await retry(() => expect(listLeases()).to.have.members(leases));
        expect(await runDocker(`after-${fault}`)).to.include({ status: 0 });
        await expectProblems(lab, 1);
      });
    });
  }

  it("delays a secret rotation without losing contact, and lets another node take over", async () => {
    await disk.break("read-only");
    await lab.restart(1);
    await expectProblems(lab, 1, "disk");
    await lab.run(1, "node promote n2");
    await lab.run(2, "network create late");
    await lab.api(2, "/v1/secrets/rotate", {});
    await expectUpdates("rotating");
    await expectProblems(lab, 1, "disk");
    await disk.repair("read-only");
    await retry(() => expect(JSON.parse(readFileSync(`${disk.path}/keyring.json`, "utf8")).previous).to.deep.equal([]));
    await lab.agree();
    await expectProblems(lab, 1);
  });
});
