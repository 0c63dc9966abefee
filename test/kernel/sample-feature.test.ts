import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { readStatus } from "../../agent/status/status-file.ts";
import { probe } from "../../kernel/sockets/probe.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { parseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { HANG_MS, until } from "../support/wait.ts";

const MAIN = new URL("../sample/main.ts", import.meta.url).pathname;
const CLUSTER = {
  overlays: [{ name: "dcos", subnet: "9.0.0.0/8", prefix: 24 }],
  nodes: [{ name: "n1", address: "10.0.0.1" }],
};

describe("a feature that edits only the feature list", () => {
  it("has a live setting, a table, a route, a finding, a status line and a command", async () => {
    await using cleanup = new AsyncDisposableStack();
    const dir = cleanup.adopt(mkdtempSync(`${tmpdir()}/sample-`), (path) => rmSync(path, { recursive: true }));
    const lab = cleanup.adopt(new NamespaceLab(), (each) => each.close());
    const { kernel } = lab.open("host");
    lab.run("host", "ip link add eth0 up type bridge; ip address add 10.0.0.1/24 dev eth0; ip link set lo up");
    cleanup.use(kernel.enter(() => Bun.listen({ hostname: "127.0.0.1", port: 22, socket: { data() {} } })));
    const settings = Object.fromEntries([
      ...["run_dir", "state_dir", "cni_dir", "data_dir", "docker_dir", "l4lb_cni_dir", "nodes_file"].map((key) => [
        key,
        `${dir}/${key}`,
      ]),
      ...["dns", "l4lb", "cni_server", "canary", "flow_cache"].map((key) => [key, "off"]),
    ]);
    const configure = (port: number) =>
      writeFileSync(`${dir}/config.json`, JSON.stringify({ ...settings, node: "n1", blocked_port: port }));
    const spawn = (...args: string[]) =>
      kernel.enter(() => Bun.spawn([process.execPath, MAIN, "--config", `${dir}/config.json`, ...args]));
    const run = (...args: string[]) => spawn(...args).stdout.text();
    const connect = async () => (await probe({ kernel, clock: systemClock }, parseIp("127.0.0.1"), 22, HANG_MS)).result;
    const status = () => readStatus(linuxFiles, settings.run_dir);

    writeFileSync(settings.nodes_file, JSON.stringify(CLUSTER));
    configure(0);
    const agent = cleanup.use(spawn("agent"));
    await until(() => status() !== undefined, "the agent starts");
    expect(await connect()).to.equal("connected");

    configure(22);
    agent.kill("SIGHUP");
    await until(() => status()?.findings?.some(({ kind }) => kind === "ssh-blocked") === true, "the finding appears");
    expect(await connect()).to.equal("ECONNREFUSED");
    expect(await run("status", "--verbose"))
      .to.include("port 22: SSH is refused")
      .and.to.include("\nblocked port    22\n");
    expect(await run("blocked")).to.equal("22\n");
    expect(await run("help", "--all")).to.match(/Networks:\n(?: .*\n)* {2}blocked /);

    lab.run("host", "nft flush table inet dcos_sample");
    await until(async () => (await connect()) === "ECONNREFUSED", "the table is repaired");

    configure(0);
    agent.kill("SIGHUP");
    await until(
      () => status()?.blockedPort === undefined && !lab.run("host", "nft list tables").includes("dcos_sample"),
      "the feature stops",
    );
    expect(await connect()).to.equal("connected");
  });
});
