import { expect } from "chai";
import type { LocalNetwork } from "../../../cluster/networks/applied.ts";
import { createBridgePlugin } from "../../../cni/bridge.ts";
import { parseIp, parsePrefix } from "../../../lib/address.ts";
import { SHORT_NAME_DOMAIN } from "../../../lib/host/container-records.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { generateCniFiles } from "../../../overlay/cni-config.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";
import { readNomadRecording } from "../../support/cluster/nomad.ts";
import { callPlugin, cniMachine, errorOf, type Outcome } from "../../support/cni/host.ts";

const PLUGIN = createBridgePlugin("dcos", "", true);
const RECORDS = "/run/dcos-net/containers";
const ID = "0123456789ab".padEnd(64, "c");
const NETWORK: LocalNetwork = {
  name: "shop",
  bridge: "m-shop",
  mtu: 1450,
  ranges: [{ subnet: parsePrefix("9.0.1.0/25"), gateway: parseIp("9.0.1.1") }],
  overlayRanges: [parsePrefix("9.0.0.0/16")],
};
const PODMAN = { CNI_CONTAINERID: ID, CNI_ARGS: "IgnoreUnknown=1;K8S_POD_NAME=web" };
const NERDCTL = { CNI_CONTAINERID: `my-space-${ID}`, CNI_ARGS: "NERDCTL_CNI_DHCP_HOSTNAME=app;IgnoreUnknown=1" };
const RESOLV_CONF = "/var/lib/nerdctl/web/resolv.conf";
const HOST_SERVERS = "search lan.test\nnameserver 192.168.7.1\noptions edns0\n";

interface Options {
  readonly nameservers?: readonly string[];
  readonly network?: Partial<LocalNetwork>;
  readonly runtimeConfig?: object;
}

describe("the names of a CNI container", () => {
  let kernel = cniMachine();
  let files: Files;

  beforeEach(() => {
    kernel = cniMachine();
    files = new FakeDisk().files();
    write("/proc/sys/kernel/random/boot_id", "11111111-2222-3333-4444-555555555555\n");
  });

  function write(path: string, text: string): void {
    files.makeDirectory(path.slice(0, path.lastIndexOf("/")));
    files.write(path, text);
  }

  const read = (path: string): string => new TextDecoder().decode(files.read(path));
  const records = () =>
    files
      .list(RECORDS)
      .filter((name) => name.endsWith(".json"))
      .map((name) => JSON.parse(read(`${RECORDS}/${name}`)));

  function call(verb: string, env: Record<string, string>, options: Options = {}): Outcome {
    const { nameservers = ["198.51.100.1", "198.51.100.2", "fd01:d::1"], network, runtimeConfig } = options;
    const services = { recordDirectory: RECORDS, nameservers, ranges: [parsePrefix("11.0.0.0/8")] };
    const list = generateCniFiles([{ ...NETWORK, ...network }], "/leases", services).get("shop-net.conflist");
    const stdin = { ...JSON.parse(list ?? "").plugins[0], name: "shop", cniVersion: "1.0.0", runtimeConfig };
    const { append: _, ...others } = files;
    return callPlugin(PLUGIN, { kernel, stdin, files: others, env: { CNI_COMMAND: verb, ...env } });
  }

  function succeed(...words: Parameters<typeof call>) {
    const { exitCode, stdout } = call(...words);
    expect(exitCode, stdout).to.equal(0);
    return stdout === "" ? undefined : JSON.parse(stdout);
  }

  function writeBundle(servers: readonly string[] | null): void {
    const annotations = {
      "nerdctl/name": "web",
      "nerdctl/state-dir": "/var/lib/nerdctl/web",
      "nerdctl/dns": JSON.stringify({ DNSServers: servers }),
    };
    write(`/run/containerd/io.containerd.runtime.v2.task/my-space/${ID}/config.json`, JSON.stringify({ annotations }));
    write(RESOLV_CONF, HOST_SERVERS);
  }

  it("are recorded on a single-host network, in a file that release a8c58f30 ignores and that DEL removes", () => {
    const ipam = { type: "host-local", subnet: "10.91.0.0/24", dataDir: "/leases" };
    const stdin = { cniVersion: "1.0.0", name: "back", type: "dcos", bridge: "p-back", isGateway: true, ipam };
    const { append: _, ...others } = files;
    const run = (verb: string) =>
      callPlugin(PLUGIN, { kernel, stdin, files: others, env: { CNI_COMMAND: verb, ...NERDCTL } });
    writeBundle(null);
    expect(run("ADD").exitCode).to.equal(0);
    const [name = ""] = files.list(RECORDS);
    expect(name).to.match(/\.record$/);
    const record = JSON.parse(read(`${RECORDS}/${name}`));
    expect(record).to.include({ name: "web", group: "my-space", network: "back" }).and.not.have.property("overlay");
    expect([read(RESOLV_CONF), run("DEL").exitCode, files.list(RECORDS)]).to.deep.equal([HOST_SERVERS, 0, []]);
  });

  it("come from Podman's arguments, and last until DEL", () => {
    const result = succeed("ADD", PODMAN, { runtimeConfig: { aliases: { store: ["www", "web"] } } });
    const names = { id: "0123456789ab", name: "web", network: "store", aliases: ["0123456789ab", "www"] };
    const link = result.interfaces[1].name;
    expect(records()).to.deep.equal([{ ...names, runtime: "podman", overlay: "shop", addresses: ["9.0.1.2"], link }]);
    expect(result.dns).to.deep.equal({ nameservers: Array(3).fill("198.51.100.1"), search: [SHORT_NAME_DOMAIN] });
    expect(result.routes).to.deep.equal([{ dst: "0.0.0.0/0" }, { dst: "198.51.100.1/32" }]);
    for (let repeat = 0; repeat < 2; repeat++) succeed("DEL", PODMAN);
    expect(records()).to.deep.equal([]);
  });

  it("give each interface another DNS server", () => {
    expect(succeed("ADD", { ...PODMAN, CNI_IFNAME: "eth1" }).dns.nameservers[0]).to.equal("198.51.100.2");
  });

  for (const args of ["", "IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=web"]) {
    it(`are absent for the arguments "${args}"`, () => {
      const result = succeed("ADD", { CNI_ARGS: args });
      expect([result.dns, result.routes, records()]).to.deep.equal([undefined, [{ dst: "0.0.0.0/0" }], []]);
    });
  }

  it("keep the address over a restart if it is free, without affecting other allocations", () => {
    const add = (env: Record<string, string>, runtimeConfig = {}) =>
      succeed("ADD", env, { runtimeConfig }).ips[0].address;
    expect([add(PODMAN), add({ CNI_CONTAINERID: "b", CNI_IFNAME: "eth1" })]).to.deep.equal([
      "9.0.1.2/25",
      "9.0.1.3/25",
    ]);
    succeed("DEL", PODMAN);
    succeed("DEL", { CNI_CONTAINERID: "b", CNI_IFNAME: "eth1" });
    const renamed = { ...PODMAN, CNI_IFNAME: "eth2" };
    expect([add(renamed), add({ CNI_CONTAINERID: "c" })]).to.deep.equal(["9.0.1.2/25", "9.0.1.4/25"]);
    succeed("DEL", renamed);
    add({ CNI_CONTAINERID: "d", CNI_IFNAME: "eth3" }, { ips: ["9.0.1.2"] });
    expect(add(renamed)).to.equal("9.0.1.3/25");
  });

  it("roll the ADD back if they cannot be recorded", () => {
    write(RECORDS, "not a directory");
    expect(errorOf(call("ADD", PODMAN)).msg).to.contain(RECORDS);
    expect(kernel.links().filter(({ kind }) => kind === "veth")).to.deep.equal([]);
    expect(files.list("/leases/shop")).not.to.contain("9.0.1.2");
  });

  it("come from nerdctl's bundle, whose resolv.conf is restored if short names are disabled", () => {
    writeBundle(null);
    const activeLines = () =>
      read(RESOLV_CONF)
        .split("\n")
        .filter((line) => /^\w/.test(line));
    for (let start = 0; start < 2; start++) {
      succeed("ADD", NERDCTL);
      expect(records()[0]).to.deep.include({ name: "web", network: "shop", aliases: ["0123456789ab", "app"] });
      expect(activeLines()).to.deep.equal([
        "options edns0",
        `search ${SHORT_NAME_DOMAIN} lan.test`,
        "nameserver 198.51.100.1",
      ]);
      succeed("DEL", NERDCTL);
    }
    succeed("ADD", NERDCTL, { nameservers: [] });
    expect([read(RESOLV_CONF), records().length]).to.deep.equal([HOST_SERVERS, 1]);
  });

  it("leave nerdctl's resolv.conf alone if the user chose a server", () => {
    writeBundle(["192.168.7.1"]);
    succeed("ADD", NERDCTL);
    expect(read(RESOLV_CONF)).to.equal(HOST_SERVERS);
  });

  it("fall back to the hostname, and log the reason, if nerdctl's bundle is missing", () => {
    expect(JSON.stringify(call("ADD", NERDCTL).log)).to.contain("cannot find nerdctl's bundle");
    expect(records()[0].name).to.equal("app");
  });

  describe("of Nomad", () => {
    const { env, runtimeConfig } = readNomadRecording("cni-add");
    const withArgs = (args: string) => ({ ...env, CNI_ARGS: `${args};${env.CNI_ARGS}` });
    const listFiles = () => files.list(RECORDS).filter((name) => name.includes("@"));

    it("are in a file that release a8c58f30 ignores, until a DEL without arguments", () => {
      write("/etc/resolv.conf", `domain old.test\n${HOST_SERVERS}`);
      const { dns } = succeed("ADD", withArgs("K8S_POD_NAME=web;query=a=b"), { runtimeConfig });
      const search = ["shop.autoip.dcos.thisdcos.directory", "lan.test"];
      expect(dns).to.deep.equal({ nameservers: ["198.51.100.1"], search });
      const [name = ""] = listFiles();
      expect(name).to.match(/\.record$/);
      const names = { id: env.CNI_CONTAINERID, runtime: "nomad", group: "shop", job: "store", taskGroup: "api" };
      expect(JSON.parse(read(`${RECORDS}/${name}`))).to.deep.include({ ...names, addresses: ["9.0.1.2"], aliases: [] });
      succeed("DEL", { CNI_CONTAINERID: env.CNI_CONTAINERID });
      expect(listFiles()).to.deep.equal([]);
    });

    it("cannot come from the job's own arguments", () => {
      const { exitCode, stdout } = call("ADD", withArgs("tier=gold;NOMAD_NAMESPACE=bank"));
      expect([exitCode, JSON.parse(stdout).code, listFiles()]).to.deep.equal([1, 4, []]);
    });
  });

  it("come with routes that match the network's access", () => {
    const routes = (access: "closed" | "internal", ifname: string) =>
      succeed("ADD", { CNI_IFNAME: ifname }, { network: { access } }).routes;
    expect(routes("closed", "eth0")).to.deep.equal([{ dst: "9.0.0.0/16" }, { dst: "0.0.0.0/0", priority: 2048 }]);
    expect(routes("internal", "eth1")).to.deep.equal([{ dst: "9.0.0.0/16" }, { dst: "11.0.0.0/8", priority: 2048 }]);
  });
});
