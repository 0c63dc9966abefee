import { expect } from "chai";
import type { LocalNetwork } from "../../../cluster/networks/applied.ts";
import { parseIp, parsePrefix } from "../../../lib/address.ts";
import { generateCniFiles } from "../../../overlay/cni-config.ts";

const NETWORK: LocalNetwork = {
  name: "dcos",
  bridge: "m-dcos",
  mtu: 1450,
  ranges: [
    { subnet: parsePrefix("9.0.1.0/25"), gateway: parseIp("9.0.1.1") },
    { subnet: parsePrefix("fd01:b:0:0:1::/81"), gateway: parseIp("fd01:b:0:0:1::1") },
  ],
  overlayRanges: [parsePrefix("9.0.0.0/8"), parsePrefix("fd01:b::/64")],
};

const PLUGIN = {
  type: "dcos",
  bridge: "m-dcos",
  isGateway: true,
  hairpinMode: true,
  ipMasq: true,
  ipMasqExclude: ["9.0.0.0/8", "fd01:b::/64"],
  mtu: 1450,
  ipam: {
    type: "host-local",
    dataDir: "/run/leases",
    ranges: [
      [{ subnet: "9.0.1.0/25", gateway: "9.0.1.1" }],
      [{ subnet: "fd01:b:0:0:1::/81", gateway: "fd01:b::1:0:0:1" }],
    ],
    routes: [{ dst: "0.0.0.0/0" }, { dst: "::/0" }],
  },
};

function parsed(dataDir: string | undefined, name: string): Record<string, unknown> {
  return JSON.parse(generateCniFiles([NETWORK], dataDir).get(name) ?? "null");
}

describe("the CNI configuration of an overlay", () => {
  it("requests a clsact qdisc in both files, and only if the flow cache needs one", () => {
    for (const clsact of [true, false]) {
      const files = generateCniFiles([NETWORK], undefined, {
        recordDirectory: "/run",
        nameservers: [],
        ranges: [],
        clsact,
      });
      const plugins = [
        JSON.parse(files.get("dcos.conf") ?? ""),
        JSON.parse(files.get("dcos-net.conflist") ?? "").plugins[0],
      ];
      for (const { dcosNet } of plugins) expect(dcosNet.clsact).to.equal(clsact || undefined);
    }
  });

  it("gives only Mesos tasks the DNS file and a default route on an internal network", () => {
    const mesosAgent = { address: "10.0.0.5", port: 5051, isOpen: false };
    const services = { recordDirectory: "/run", nameservers: [], ranges: [], taskDnsFile: "/dns.json", mesosAgent };
    const files = generateCniFiles([{ ...NETWORK, access: "internal" }], undefined, services);
    const { dcosNet, ipam } = JSON.parse(files.get("dcos.conf") ?? "");
    expect(dcosNet.taskDnsFile).to.equal("/dns.json");
    expect(ipam.routes).to.deep.include({ dst: "0.0.0.0/0", priority: 8192 });
    expect(files.get("dcos-net.conflist")).to.not.match(/0\.0\.0\.0\/0|taskDnsFile/);
  });

  it("is one plugin without a version for Mesos", () => {
    const plugin = { ...PLUGIN, ipam: { ...PLUGIN.ipam, type: "dcos-ipam" } };
    expect(parsed("/run/leases", "dcos.conf")).to.deep.equal({ name: "dcos", ...plugin, dcosNet: { managed: true } });
  });

  it("is a conflist with capabilities for other runtimes", () => {
    expect(parsed("/run/leases", "dcos-net.conflist")).to.deep.equal({
      cniVersion: "0.4.0",
      cniVersions: ["0.4.0", "1.0.0", "1.1.0"],
      disableGC: true,
      name: "dcos",
      plugins: [{ ...PLUGIN, capabilities: { portMappings: true, ips: true, mac: true, bandwidth: true } }],
      dcosNet: { managed: true },
    });
  });

  it("sorts the conflist first for runtimes that use the first match", () => {
    for (const name of ["dcos", "a.b", "Z-9"]) {
      const names = [...generateCniFiles([{ ...NETWORK, name }], undefined).keys()];
      expect(names.sort()[0]).to.match(/\.conflist$/);
    }
  });

  it("uses the plugin's default lease directory if none is set", () => {
    expect(parsed(undefined, "dcos.conf")["ipam"]).not.to.have.property("dataDir");
  });

  it("has two deterministic files per network", () => {
    const files = generateCniFiles([NETWORK, { ...NETWORK, name: "b" }], undefined);
    expect([...files.keys()]).to.deep.equal(["dcos.conf", "dcos-net.conflist", "b.conf", "b-net.conflist"]);
    expect(generateCniFiles([NETWORK], undefined).get("dcos.conf")).to.equal(files.get("dcos.conf"));
  });
});
