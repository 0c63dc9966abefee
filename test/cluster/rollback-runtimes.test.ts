import { expect } from "chai";
import type { RollbackReport } from "../../bin/rollback.ts";
import { conflistFileName } from "../../overlay/cni-config.ts";
import { OLD_ALLOCATION, readNomadRecording } from "../support/cluster/nomad.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { PODMAN_5 } from "../support/machine/named-runtimes.ts";
import { describePeer } from "../support/machine/needs.ts";
import { CONFIG_FILE, UpgradeHost } from "../support/machine/upgrade-host.ts";
import { releasedExecutable, requireRelease } from "../support/released.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

/** The last release that knows neither Nomad's allocations nor Podman networks with the driver's own IPAM. */
const RELEASE = "a8c58f30";
const TASKS = "/etc/dcos-net/tasks";
const NOMAD_CALL = readNomadRecording("cni-add");
const [{ HostPort, ContainerPort: PORT }] = NOMAD_CALL.runtimeConfig.portMappings;
/** The Podman containers, of which `db` is on a single-host network. */
const CONTAINERS = {
  web: { network: "dcos", hostPort: 8081 },
  db: { network: "local", hostPort: 8082 },
} as const;
const NEEDS = { ...PODMAN_5.needs, programs: ["runc", "busybox", "curl", "jq", "nft"] };

restAtFullLevel();

describePeer(`a rollback to release ${RELEASE} with a Nomad allocation and Podman networks`, NEEDS, function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  let bare: BareHosts | undefined;
  /** Only `a` runs the runtimes and is rolled back. */
  let [a, b] = [] as unknown as [UpgradeHost, UpgradeHost];
  let released: string;
  let remote: string;
  const addresses = { allocation: "", web: "", db: "" };

  const serve = (name: string) =>
    `mkdir -p /run/${name}; echo ${name} >/run/${name}/index.html; busybox httpd -p ${PORT} -h /run/${name}`;
  const get = (target: string) => `busybox timeout ${PROBE_SECONDS} busybox wget -Y off -qO- http://${target}`;
  const expectAnswer = ({ shell }: UpgradeHost, client: string, target: string, answer: string) =>
    retry(async () => expect(await shell.must(`${client} ${get(target)}`), target).to.equal(`${answer}\n`));

  /** Nomad sends no arguments with DEL. */
  function callAsNomad(verb: "ADD" | "DEL"): Promise<string> {
    const { name, cniVersion, plugins } = JSON.parse(a.read(`/etc/cni/net.d/${conflistFileName("dcos")}`));
    const { runtimeConfig, env: recorded } = NOMAD_CALL;
    const target = { CNI_CONTAINERID: OLD_ALLOCATION, CNI_NETNS: "/run/netns/allocation", CNI_IFNAME: "eth0" };
    const env = { ...target, ...(verb === "ADD" && recorded), CNI_COMMAND: verb, CNI_PATH: "/run/plugins" };
    const stdin = JSON.stringify({ ...plugins[0], name, cniVersion, runtimeConfig });
    return a.shell.must("/run/plugins/dcos", { env, stdin });
  }

  async function runContainer(name: string, options: string): Promise<string> {
    await a.shell.must(`podman run --detach --stop-signal SIGKILL --name ${name} ${options} \
      ${PODMAN_5.image(a.shell)} sh -c '${serve(name)} -f'`);
    const format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    return (await a.shell.must(`podman inspect --format '${format}' ${name}`)).trim();
  }

  async function expectTraffic(): Promise<void> {
    for (const name of ["allocation", "web"] as const)
      await expectAnswer(b, "ip netns exec remote", `${addresses[name]}:${PORT}`, name);
    for (const client of ["ip netns exec allocation", "podman exec web"])
      await expectAnswer(a, client, `${remote}:${PORT}`, "remote");
    for (const [name, { hostPort }] of Object.entries({ ...CONTAINERS, allocation: { hostPort: HostPort } }))
      await expectAnswer(b, "", `${a.shell.address}:${hostPort}`, name);
    await expectAnswer(a, "podman exec db", `${b.shell.address}:${PORT}`, "lan");
    await expectAnswer(a, "podman exec web", `db.podman.containerip.dcos.thisdcos.directory:${PORT}`, "db");
  }

  /** Lists the containers' links, rules, leases and names. The directory `released` holds the names of ended ones. */
  async function listTraces(): Promise<string[]> {
    const patterns = [...Object.values(addresses), HostPort, ...Object.values(CONTAINERS).map((c) => c.hostPort)];
    const grep = `grep -wF -e ${patterns.join(" -e ")}`;
    const output = await a.shell.must(`
      ip -o link show type veth | grep ' master '
      nft list ruleset | ${grep}
      find /var/lib/cni -type f | ${grep}
      ${grep} -r --exclude-dir=released ${TASKS} /run/dcos-net/containers
      true`);
    return output.split("\n").filter(Boolean);
  }

  before(async function () {
    requireRelease(this, RELEASE);
    released = await releasedExecutable(RELEASE);
    bare = await bareHosts();
    [a, b] = [new UpgradeHost(bare.a), new UpgradeHost(bare.b)];
    await PODMAN_5.install(bare.a);
    for (const host of [a, b]) {
      await host.shell.must(`mkdir -p ${TASKS}; touch /run/agent.log`);
      host.write("/etc/dcos-net/secret", "the cluster secret of the rollback test");
      host.write(CONFIG_FILE, {
        cluster_secret_file: "/etc/dcos-net/secret",
        role: host === b ? "master" : "agent",
        join: bare.b.address,
        advertise_address: host.shell.address,
        overlay_subnets: "yes",
        task_dir: TASKS,
        dns: "on",
        // The canary has a link, and the counters remember addresses.
        canary: "off",
        traffic_counters: "off",
        l4lb: "nftables",
      });
    }
    await Promise.all([a, b].map((host) => host.switchTo(EXECUTABLE, "true")));
    remote = (await b.attach("remote")).address;
    await b.shell.must(`ip netns exec remote sh -c '${serve("remote")}'; ${serve("lan")}`);

    await a.shell.must("ip netns add allocation");
    addresses.allocation = JSON.parse(await retry(() => callAsNomad("ADD"))).ips[0].address.split("/")[0];
    await a.shell.must(`ip netns exec allocation sh -c '${serve("allocation")}'`);
    for (const name of ["web", "db"] as const) {
      const { network, hostPort } = CONTAINERS[name];
      await a.shell.must(`podman network create --driver dcos ${network}`);
      addresses[name] = await runContainer(name, `--network ${network} --publish ${hostPort}:${PORT}`);
    }
  });
  printsLogsOfFailures(() => ({ a: a.log(), b: b.log() }));
  after(async () => {
    if (bare === undefined) return;
    for (const host of [a, b]) await host.close();
    await bare.stop();
  });

  it("reports the losses, and keeps the containers connected", async () => {
    await expectTraffic();
    await expectAnswer(
      a,
      "podman exec web",
      `api-store.shop.containerip.dcos.thisdcos.directory:${PORT}`,
      "allocation",
    );
    const { losses }: RollbackReport = JSON.parse(await a.shell.must(`dcos-net rollback ${RELEASE} --yes --json`));
    expect(losses.join()).to.include("Nomad").and.include("Podman");
    await a.switchTo(released, "true");
    await retry(() => a.shell.must("dcos-net status"));
    await expectTraffic();
  });

  it("lets the earlier release start containers on the new Podman networks", async () => {
    for (const [name, { network }] of Object.entries(CONTAINERS)) {
      expect(await runContainer("late", `--network ${network}`)).not.to.be.oneOf(["", ...Object.values(addresses)]);
      await expectAnswer(a, "podman exec late", `${name}:${PORT}`, name);
      await a.shell.must("podman rm --force late");
    }
    await expectTraffic();
  });

  it("lets the earlier release remove every link, rule, lease and name", async () => {
    const traces = (await listTraces()).join("\n");
    for (const address of Object.values(addresses)) expect(traces).to.include(`/${address}\n`);
    expect(traces).to.include(String(HostPort)).and.include(TASKS);
    await callAsNomad("DEL");
    await a.shell.must("podman rm --force --all && podman network rm local");
    await retry(async () => {
      const left = await listTraces();
      expect(left, left.join("\n")).to.be.empty;
    });
    await retry(() => a.shell.must("dcos-net status"));
  });

  it("drops the outdated attachment records at the next upgrade, and spares the new owner of an address", async () => {
    const { hostPort } = CONTAINERS.web;
    await runContainer("next", `--network dcos --ip ${addresses.web} --publish ${hostPort}:${PORT}`);
    const listRecords = () => a.shell.must("find /run/dcos-net/attachments -type f -size +0");
    expect(await listRecords()).not.to.equal("");
    await a.switchTo(EXECUTABLE);
    await retry(async () => expect(await listRecords()).to.equal(""));
    await a.shell.must(`test -e /var/lib/cni/networks/dcos/${addresses.web}`);
    await expectAnswer(b, "ip netns exec remote", `${addresses.web}:${PORT}`, "next");
    await expectAnswer(b, "", `${a.shell.address}:${hostPort}`, "next");
  });
});
