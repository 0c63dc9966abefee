import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { CleanupStep } from "../../agent/cleanup/resource.ts";
import { type BpfSandbox, openBpfSandbox } from "../support/kernel/bpf-sandbox.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { eventually, type Finished } from "../support/lab/lab.ts";
import { itAtFullLevel } from "../support/level.ts";
import { imageScript } from "../support/machine/image.ts";
import { describePeer } from "../support/machine/needs.ts";
import { HANG_MS } from "../support/wait.ts";

const IMAGE = "busybox:test";
const NEEDS = { programs: ["dockerd", "docker", "containerd", "runc", "busybox", "ip", "nft"] };

describePeer("host cleanup", NEEDS, () => {
  const lab = useClusterLab();
  const directory = mkdtempSync(join(tmpdir(), "cleanup-"));
  let sandbox: BpfSandbox;

  before(async () => {
    sandbox = openBpfSandbox();
    await lab.up("--nodes", "1", "--docker");
    const tar = join(directory, "rootfs.tar");
    await Bun.$`sh -ec ${imageScript(join(directory, "rootfs"), tar)}`.quiet();
    await lab.onHost(1, "docker", "import", tar, IMAGE);
  });

  after(() => {
    sandbox.close();
    rmSync(directory, { recursive: true });
  });

  /** Each entry of `variables` has the form NAME=VALUE. */
  const run = (options: readonly string[] = [], variables: readonly string[] = []): Promise<Finished> => {
    const command = ["dcos-net", "--config", lab.path(1, "config.json"), "cleanup", ...options];
    const bins = ["--cni-bin-dir", join(directory, "plugins")];
    return lab.labs.run("lab", "exec", "--node", "1", "--", "env", ...variables, ...command, ...bins);
  };
  const steps = async (...options: string[]) => {
    const { status, stdout } = await run([...options, "--json"]);
    return { status, steps: JSON.parse(stdout) as readonly CleanupStep[] };
  };
  /** Lists the host's links, rules, routes and nftables tables, omitting volatile values. */
  const kernel = async (): Promise<string> => {
    const links = JSON.parse(await lab.onHost(1, "ip", "-json", "link")) as readonly { readonly ifname: string }[];
    const rules = await lab.onHost(1, "ip", "rule");
    const rules6 = await lab.onHost(1, "ip", "-6", "rule");
    const routes = await lab.onHost(1, "ip", "-4", "route", "show", "table", "all");
    const tables = await lab.onHost(1, "nft", "list", "tables");
    return [links.map(({ ifname }) => ifname).join(), rules, rules6, routes, tables].join("\n");
  };

  it("is refused while the agent runs", async () => {
    const { status, stderr } = await run();
    expect(status).to.equal(1);
    expect(stderr).to.match(
      /^dcos-net: cannot clean up this host: an agent is already running as process \d+; stop the agent first/,
    );
    expect((await lab.node(1)).agent.healthy).to.equal(true);
  });

  it("lists resources in a dry run while the agent runs, and leaves the agent's files alone", async () => {
    const found = await steps("--dry-run");
    expect(found.status).to.equal(0);
    expect(found.steps).to.deep.include({ what: "link vtep1024", did: "found" });
    const { pid, healthy } = (await lab.node(1)).agent;
    expect(healthy).to.equal(true);
    expect((await run()).stderr).to.include(`already running as process ${pid};`);
  });

  it("lists resources without changing them in a dry run", async () => {
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "web", "--publish", "8080:80", "--", "sleep", "1d");
    await lab.onHost(1, "docker", "run", "--detach", "--name", "peer", "--network", "dcos", IMAGE, "sleep", "999");
    await lab.onHost(1, "dcos-net", "cni", "install", "--dir", join(directory, "plugins"));
    await lab.signal(1, "SIGTERM");
    const before = await kernel();
    const found = await steps("--dry-run");
    expect(found.status).to.equal(0);
    expect(found.steps.map(({ what }) => what)).to.include.members([
      lab.path(1, "cni/dcos.conf"),
      lab.path(1, "cni/dcos-net.conflist"),
      "link vtep1024",
      "link m-dcos",
      "rule from 9.0.0.0/8 lookup 42",
      "Docker network dcos",
      "virtual IPs in data plane nftables",
      "link spartan and table inet dcos_dns",
      "table ip dcos_masquerade",
      "table ip dcos_host_ports",
      `CNI plugins in ${join(directory, "plugins")}`,
    ]);
    expect(found.steps.every(({ did }) => did === "found")).to.equal(true);
    expect(await kernel()).to.equal(before);
    expect(existsSync(lab.path(1, "run/status.json"))).to.equal(true);
  });

  it("keeps resources that containers use, explains why and reflects this in its exit status", async () => {
    const { status, steps: done } = await steps("--state");
    expect(status).to.equal(1);
    expect(done.filter(({ did }) => did !== "removed").map(({ what, did }) => `${did} ${what}`)).to.deep.equal([
      "left link m-dcos",
      "left Docker network dcos",
      "left 1 container link",
      "left table ip dcos_masquerade",
      "left table ip6 dcos_masquerade",
      "left table ip dcos_host_ports",
      "left table ip6 dcos_host_ports",
      `left CNI plugins in ${join(directory, "plugins")}`,
      "left route unreachable 9.0.0.0/24",
      "left route unreachable fd01:b::/80",
      "left table inet dcos_overlay",
      "left the record of IPv4 forwarding",
      "left IPv6 forwarding",
      "left table ip6 dcos_transit",
    ]);
    expect(done.filter(({ did }) => did === "left").every(({ reason }) => reason !== undefined)).to.equal(true);
    expect(existsSync(lab.path(1, "state")), "its memory").to.equal(true);
  });

  it("removes the remaining resources once the containers are gone", async () => {
    await lab.labs.ok("lab", "stop", "--name", "web");
    await lab.start(1);
    await lab.onHost(1, "docker", "rm", "--force", "peer");
    await lab.signal(1, "SIGTERM");
    const { status, stdout } = await run(["--state"]);
    expect(stdout).to.not.match(/^(left|failed)/m);
    expect(status).to.equal(0);
    expect(existsSync(lab.path(1, "state")), "its memory").to.equal(false);
    expect(existsSync(lab.path(1, "run/status.json"))).to.equal(false);
    expect((await run(["--state"])).stdout).to.equal("no managed resources found\n");
    expect(await kernel()).to.not.match(/vtep|m-dcos|d-dcos|spartan|minuteman|lookup 42|proto 17[12]/);
    // In a lab, the agent enables forwarding before Docker does, and docker0 still needs it.
    expect((await kernel()).match(/\S+ dcos_\w+/g)).to.deep.equal(["ip dcos_transit"]);
    expect(stdout).to.include("IPv4 forwarding stays enabled for docker0");
    expect(await lab.onHost(1, "docker", "network", "ls", "--format", "{{.Name}}")).to.equal("bridge\nhost\nnone\n");
  });

  itAtFullLevel("removes the socket data plane's programs and, if forced, resources still in use", async () => {
    const variables = ["L4LB=socket", `L4LB_CGROUP=${sandbox.cgroup}`, `L4LB_BPF_DIR=${sandbox.pins}`].map(
      (variable) => `DCOS_NET_${variable}`,
    );
    await lab.start(1, ...variables);
    const isThere = async () => existsSync(sandbox.pins) && existsSync(lab.path(1, "cni/dcos-net.conflist"));
    await eventually(HANG_MS, isThere, (yes) => yes);
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "again", "--publish", "8081:80", "--", "sleep", "1d");
    await lab.signal(1, "SIGTERM");
    const { status, stdout } = await run(["--force"], variables);
    expect(stdout).to.include("removed: virtual IPs in data plane socket");
    expect(stdout).to.include("removed: link m-dcos");
    expect(stdout).to.include("Restart the containers that use this node's DNS server");
    expect(stdout).to.not.match(/^(left|failed)/m);
    expect(status).to.equal(0);
    expect(existsSync(sandbox.pins)).to.equal(false);
    expect(await kernel()).to.not.match(/vtep|m-dcos|dcos_(?!transit)|veth/);
  });
});
