import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { readStatus } from "../../agent/status/status-file.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import type { NetworkEntry } from "../../overlay/api/networks.ts";
import {
  declareTask,
  findVipAddress,
  startBackend,
  startLoad,
  VIP_SUFFIX,
  waitForBackends,
} from "../support/l4lb/vip-lab.ts";
import { expectServed } from "../support/l4lb/vip-load-assertions.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually, eventuallyEquals } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { HANG_MS, REPLY_MS, retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

describeLab("settings and networks in a running cluster", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();

  before(async () => {
    await lab.upAndAgree(3);
    // The hosts inherit the test machine's name servers, which may be in any of the default ranges.
    await ok(1, "config set network_pool 198.18.0.0/15");
  });

  const ok = (host: number, line: string) => lab.onHost(host, "dcos-net", ...line.split(" "));
  const json = async (host: number, line: string) => JSON.parse(await ok(host, `${line} --json`));
  const status = (host: number) => readStatus(linuxFiles, lab.config(host)["run_dir"] ?? "");
  const finding = (host: number, kind: string) => status(host)?.findings?.find((each) => each.kind === kind);
  const networks = async (host: number) =>
    (await json(host, "network ls")).map(({ name }: NetworkEntry) => name).join();
  const edit = (host: number, settings: Record<string, string>) =>
    lab.configure(host, { ...lab.config(host), ...settings });
  const showsTunnel = (host: number, pattern: RegExp) =>
    eventually(
      HANG_MS,
      () => lab.onHost(host, "ip", "-d", "-o", "link", "show", "type", "vxlan"),
      (text) => pattern.test(text),
    );

  async function fails(host: number, line: string): Promise<string> {
    const result = await lab.labs.exec({ node: String(host) }, "dcos-net", ...line.split(" "));
    expect(result.status, line).not.to.equal(0);
    return result.stdout + result.stderr;
  }

  it("applies live settings on reload, lists the others, and keeps the running settings if the file is invalid", async () => {
    const original = lab.config(2);
    edit(2, { dns_upstreams: "127.0.0.1:5301", dns_workers: "2" });
    expect(await ok(2, "config check")).to.match(/dns_workers .* restart\ndns_upstreams .* reload/);
    await lab.signal(2, "SIGHUP");
    await until(() => finding(2, "settings-need-restart") !== undefined, "the restart finding");
    expect(status(2)?.settings?.pendingRestart).to.deep.equal(["dns_workers"]);
    expect(await ok(2, "dns zones")).to.include("127.0.0.1:5301");

    edit(2, { dns_upstreams: "typo", cluster_secret_file: "/missing" });
    expect(await fails(2, "config check"))
      .to.include("dns_upstreams")
      .and.include("/missing");
    await lab.signal(2, "SIGHUP");
    await until(() => finding(2, "settings-invalid") !== undefined, "the finding about the invalid file");
    expect(await ok(2, "dns zones")).to.include("127.0.0.1:5301");

    lab.configure(2, original);
    await lab.signal(2, "SIGHUP");
    await until(() => status(2)?.findings?.every(({ object }) => object !== "settings") === true, "no findings");
  });

  it("rejects values that would break a node", async () => {
    expect(await fails(2, "config set vxlan_vni 9 --local")).to.include("must match on all nodes");
    expect(await fails(2, "config set vxlan_port 62501")).to.include("on n3, UDP port 62501 is in use");
    expect(await fails(2, "config set dns_upstreams 198.51.100.1 --force")).to.include("forwarding loop");
    expect(await fails(2, "config set dns_forward_zones corp.example=127.0.0.1:5399")).to.include("does not respond");
    expect(await fails(2, "config set overlay_mtu 9000")).to.match(/the overlay MTU on \S+ is at most \d+/);
    expect(await fails(2, "config set l4lb_pool 198.51.100.0-198.51.100.9")).to.include("the DNS address");
    expect(await fails(2, "config set l4lb_pool 9.1.0.0-9.1.0.9")).to.include("overlaps network dcos");
  });

  it("needs --force to change the tunnel while a host is up without its agent", async () => {
    await lab.signal(3, "SIGUSR1");
    await until(() => status(2)?.cluster?.unreachable === 1, "the absence of the agent");
    expect(await fails(2, "config set vxlan_vni 9")).to.include("would be disconnected until it returns: n3");
    expect((await json(2, "config set vxlan_vni 9 --force --dry-run")).pendingOn).to.deep.equal(["n3"]);
    await lab.start(3);
    await lab.agree();
  });

  restAtFullLevel();

  it("changes the virtual IP pool and the tunnel without a failed connection", async () => {
    const [server, client] = [await startBackend(lab, "server", 3), await startBackend(lab, "client", 2)];
    declareTask(lab, server, { vips: { tcp: ["/web:80"], udp: ["/web:53"] } });
    const address = (await eventually(HANG_MS, () => findVipAddress(lab, 2, "web"), Boolean)) ?? "";
    await waitForBackends(lab, 2, `tcp ${address}:80`, { [server.address]: 1 });
    const startRequests = () =>
      startLoad(lab, client.kernel, {
        tcp: { address, port: 80 },
        udp: { address, port: 53, localPort: 5300 },
        everyMs: 20,
        timeoutMs: REPLY_MS,
      });

    let load = startRequests();
    await ok(2, "config set l4lb_pool 12.0.0.0-12.0.255.255");
    await eventually(
      HANG_MS,
      () => ok(2, `dns query web.${VIP_SUFFIX}`),
      (text) => /\s12\.0\./.test(text),
    );
    await waitForBackends(lab, 2, `tcp ${await findVipAddress(lab, 3, "web")}:80`, { [server.address]: 1 });
    expectServed(await load.end(), []);

    load = startRequests();
    for (const change of ["vxlan_port 4789", "vxlan_vni 7", "overlay_mtu 1400"]) await ok(3, `config set ${change}`);
    for (const host of lab.hosts) await showsTunnel(host, /mtu 1400 .* id 7 .*dstport 4789/);
    const { connects } = await load.end();
    expect(connects).not.to.deep.equal([]);
    expect(connects.filter(({ failure }) => failure !== undefined)).to.deep.equal([]);
    expect(await json(1, "config get vxlan_port")).to.include({ value: 4789, origin: "cluster" });
  });

  it("keeps the DNS upstreams of a node routable and out of automatic ranges", async () => {
    const original = lab.config(2);
    const rejected = () => lab.onHost(2, "ip", "route", "show", "type", "unreachable", "match", "9.200.0.1");
    const automatic = async () => (await json(3, "network create red --open --dry-run")).network.subnet;
    edit(2, { dns_upstreams: "9.200.0.1 198.19.0.53" });
    await lab.signal(2, "SIGHUP");
    await eventuallyEquals(HANG_MS, automatic, "198.18.0.0/16");
    await ok(3, "network create red --subnet 198.19.0.0/16 --dry-run");
    expect(await rejected()).to.equal("");
    await retry(() => ok(2, "overlay show"));

    lab.configure(2, original);
    await lab.signal(2, "SIGHUP");
    await eventuallyEquals(HANG_MS, automatic, "198.19.0.0/16");
  });

  it("gives concurrently created networks separate ranges", async () => {
    const created = await Promise.all([
      json(2, "network create red --isolated --ipv6"),
      json(3, "network create blue --open"),
    ]);
    expect(created.map(({ network }) => network.subnet)).to.have.members(["198.19.0.0/16", "198.18.0.0/16"]);
    expect(await fails(1, "network create red")).to.include("already exists");
    for (const host of lab.hosts) {
      await until(() => readdirSync(lab.path(host, "cni")).includes("red-net.conflist"), "the CNI file");
    }
  });

  it("creates one closed network if two nodes request it at once", async () => {
    const body = JSON.stringify({ action: "ensure", name: "back", project: "shop" });
    const post = ["curl", "-sS", "-H", "Content-Type: application/json", "-d", body, "127.0.0.1:62080/v1/networks"];
    await ok(2, "config set network_pool 10.64.0.0/20");
    const results = await Promise.all([2, 3].map(async (host) => JSON.parse(await lab.onHost(host, ...post))));
    expect(results.map(({ created }) => created)).to.have.members([true, false]);
    for (const { network } of results) expect(network).to.include({ subnet: "10.64.0.0/20", closed: true });
    expect(await fails(2, "network create front")).to.include("network_pool setting has no free IPv4 range");
    await ok(3, "network update back --internal");
    expect(await ok(1, "network ls")).to.match(/^back .* active +internal +shop /m);
    await ok(2, "network rm back");
    await ok(2, "config unset network_pool");
  });

  it("removes a network only if it is unused, also from a node that was down", async () => {
    await lab.labs.ok("lab", "run", "--node", "2", "--name", "user", "--overlay", "red", "--", "sleep", "1h");
    expect(await fails(3, "network rm red")).to.include("n2 has 1 container");
    expect(await fails(3, "network update red --closed")).to.include("n2 has 1 container");
    const { state, subnet } = await json(3, "network inspect red");
    expect(await json(3, "network show red")).to.include({ name: "red", subnet });
    expect(await json(3, "network show")).to.be.an("array");
    expect(state).to.equal("active");
    await lab.labs.ok("lab", "stop", "--name", "user");
    await lab.signal(3, "SIGUSR1");
    expect((await json(2, "network rm red")).pendingOn).to.include("n3");
    expect(await fails(2, "config unset vxlan_port")).to.include("would be disconnected until it returns: n3");
    await ok(2, "config unset overlay_mtu");
    await lab.start(3);
    await showsTunnel(3, /mtu 1450 /);
    for (const host of lab.hosts) {
      const objects = `ip link; ip rule; ip -6 rule; ip route show table all; nft list ruleset | grep -v ' expires '; ls ${lab.path(host, "cni")}`;
      const pattern = `\\bred\\b|${subnet.replace("0.0/16", "")}|fd01:e:`;
      await eventuallyEquals(
        HANG_MS,
        () => lab.onHost(host, "sh", "-c", `(${objects}) | grep -E '${pattern}' || true`),
        "",
      );
    }
  });

  it("applies edits of the leader's files, and reports an edit on another node", async () => {
    const path = lab.path(1, "overlays.json");
    const network = JSON.parse(readFileSync(lab.config(1)["overlay_network_file"] ?? "", "utf8"));
    const green = { name: "green", subnet: "10.64.0.0/16", prefix: 24 };
    writeFileSync(path, JSON.stringify({ ...network, overlays: [...network.overlays, green] }));
    await lab.restart(1, { overlay_network_file: path, vxlan_port: 4790 });
    await eventuallyEquals(HANG_MS, () => networks(2), "blue,dcos,green");
    await showsTunnel(2, /dstport 4790/);
    edit(2, { l4lb_pool: "13.0.0.0-13.0.0.255" });
    await lab.signal(2, "SIGHUP");
    await until(() => finding(2, "setting-ignored") !== undefined, "the finding about the ignored value");
  });

  it("does not revert to the master's outdated files after a restart", async () => {
    await ok(2, "network rm green");
    await ok(2, "config set vxlan_port 4791");
    await lab.restart(1);
    await lab.agree();
    await ok(2, "network update blue --subnet6 fd02::/64");
    expect(await networks(1)).to.equal("blue,dcos");
    await showsTunnel(1, /dstport 4791/);
    expect([finding(1, "setting-ignored"), finding(1, "network-file-not-applied")]).to.deep.equal([
      undefined,
      undefined,
    ]);
  });

  it("rejects network changes without a leader, and a promoted node continues from the definition", async () => {
    await lab.signal(1, "SIGKILL");
    await until(() => [2, 3].every((host) => status(host)?.cluster?.unreachable === 1), "the loss of the master");
    expect(await fails(2, "network create late")).to.include("no overlay leader");
    expect((await json(2, "config set log_level debug")).pendingOn).to.deep.equal(["n1"]);
    await ok(2, "node promote n2");
    await ok(3, "network create late");
    await ok(3, "network rm blue");
    expect(await networks(2)).to.equal("dcos,late");
    expect(await ok(3, "config get l4lb_pool")).to.include("12.0.0.0-");
    await showsTunnel(3, /id 7 .*dstport 4791/);
  });

  it("cleans up a host whose settings contain typos", async () => {
    edit(1, { log_levle: "debug", dns_upstreams: "typo" });
    await ok(1, "dns remove");
    await ok(1, `cleanup --dry-run --cni-bin-dir ${lab.path(1, "plugins")}`);
    expect(await lab.onHost(1, "ip", "link")).not.to.include("spartan");
  });
});
