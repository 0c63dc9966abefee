import { expect } from "chai";
import { REFERENCE_PLUGINS } from "../../../cni/names.ts";
import { pluginFor } from "../../../cni/plugins.ts";
import { AttachmentHost, NAMES, publish } from "../../support/cni/attachment-host.ts";
import { callPlugin, errorOf } from "../../support/cni/host.ts";

describe("the calls of Nomad", () => {
  let node: AttachmentHost;
  beforeEach(() => {
    node = new AttachmentHost();
    node.arguments = (id) => `IgnoreUnknown=true;NOMAD_ALLOC_ID=${id}`;
  });

  for (const name of REFERENCE_PLUGINS) {
    it(`find a release of at least 1.3.0 as the first version in the banner of ${name}`, () => {
      const plugin = { ...pluginFor(name), name };
      const { exitCode, stderr } = callPlugin(plugin, { env: { CNI_COMMAND: undefined }, stdin: "" });
      const version = stderr.split(/\s+/).find((word) => /^v?\d+(\.\d+)*$/.test(word)) ?? "";
      expect(exitCode).to.equal(0);
      expect(Bun.semver.satisfies(version, ">=1.3.0"), stderr).to.equal(true);
      expect(stderr.split(" ", 4)).to.deep.equal(["CNI", name, "plugin", version]);
      expect(stderr).to.include(`${plugin.about}\nCNI protocol versions supported: `);
    });
  }

  it("pass STATUS on a full pool, which only ADD and the reference names report", () => {
    for (const id of ["one", "two"]) node.succeed("ADD", id);
    node.succeed("STATUS", "");
    expect(errorOf(node.call("ADD", "three")).code).to.equal(111);
    for (const name of ["bridge", "host-local"] as const)
      expect(errorOf(node.call("STATUS", "", {}, pluginFor(name))).code).to.equal(50);
  });

  it("pass STATUS and DEL while the isolation rules are missing", () => {
    node.succeed("ADD", "one");
    const guarded = { dcosNet: { guard: { tables: ["dcos_policy"] } } };
    node.succeed("STATUS", "", guarded);
    node.succeed("DEL", "one", guarded);
    expect(node.leases()).to.deep.equal({});
  });

  it("fail STATUS for an invalid configuration", () => {
    expect(errorOf(node.call("STATUS", "", { ipam: { type: "host-local", subnet: "none" } })).code).to.equal(7);
  });

  for (const name of ["dcos", "bridge"] as const) {
    for (const isRebooted of [false, true]) {
      it(`repeat the ADD of ${name} without DEL after ${isRebooted ? "a reboot" : "the link is lost"}`, () => {
        const config = { ...publish(8080), dcosNet: { names: { directory: NAMES } } };
        node.succeed("ADD", "one", config, pluginFor(name));
        node.succeed("ADD", "two");
        node.lose("one");
        if (isRebooted) {
          node.lose("two");
          for (const record of node.files.list("/run/dcos-net/attachments"))
            node.files.remove(`/run/dcos-net/attachments/${record}`);
          node.boot("99999999-2222-3333-4444-555555555555");
        }
        node.succeed("ADD", "one", config, pluginFor(name));
        expect(Object.values(node.leases())).to.have.members(isRebooted ? ["one"] : ["one", "two"]);
        expect(node.kernel.link(node.linkOf("one"))?.up).to.equal(true);
        expect(node.firewallOwners()).to.include("one");
      });
    }
  }

  it("fail CHECK only if the interface is missing, although other runtimes learn of a changed setting", () => {
    const prevResult = JSON.parse(node.call("ADD", "one").stdout);
    const changed = { prevResult, portIsolation: true, ...publish(8080) };
    for (const name of ["dcos", "bridge", "portmap", "firewall"] as const)
      node.succeed("CHECK", "one", changed, pluginFor(name));
    const asNomad = node.arguments;
    node.arguments = () => "";
    expect(errorOf(node.call("CHECK", "one", changed)).msg).to.include("not isolated");
    node.arguments = asNomad;
    node.kernel.apply([{ do: "link.delete", dev: node.linkOf("one") }]);
    expect(errorOf(node.call("CHECK", "one", changed)).msg).to.include("interface eth0");
  });

  it("cannot repeat an ADD while the link exists", () => {
    node.succeed("ADD", "one");
    expect(errorOf(node.call("ADD", "one")).msg).to.include("duplicate allocation");
    expect(node.leases()).to.deep.equal({ "10.1.0.2": "one" });
  });
});
