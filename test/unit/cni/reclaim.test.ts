import { expect } from "chai";
import { lockAttachment } from "../../../cni/attachment-lock.ts";
import { hostLocal } from "../../../cni/host-local.ts";
import { pluginFor } from "../../../cni/plugins.ts";
import { reclaimAttachments } from "../../../cni/reclaim.ts";
import type { Netns } from "../../../kernel/kernel.ts";
import { AttachmentHost, DATA_DIR, NAMES, publish } from "../../support/cni/attachment-host.ts";
import { errorOf } from "../../support/cni/host.ts";

describe("an attachment that got no DEL", () => {
  let node: AttachmentHost;
  beforeEach(() => {
    node = new AttachmentHost();
  });

  it("is reclaimed by an ADD that finds the pool full", () => {
    node.succeed("ADD", "old", publish(8080));
    node.succeed("ADD", "other");
    expect(errorOf(node.call("ADD", "next")).code).to.equal(111);
    node.lose("old");
    node.succeed("ADD", "next");
    expect(node.leases()).to.deep.equal({ "10.1.0.2": "next", "10.1.0.3": "other" });
    expect(node.firewallOwners()).to.deep.equal(["next", "other"]);
  });

  it("is reclaimed by an ADD that requests its address", () => {
    node.succeed("ADD", "old");
    node.lose("old");
    node.succeed("ADD", "next", { runtimeConfig: { ips: ["10.1.0.2"] } });
    expect(node.leases()).to.deep.equal({ "10.1.0.2": "next" });
  });

  for (const isReclaimedFirst of [false, true]) {
    it(`gets its address back after a restart${isReclaimedFirst ? " and a reclaim" : ""}`, () => {
      const named = { dcosNet: { names: { directory: NAMES } } };
      node.succeed("ADD", "old", named);
      node.lose("old");
      if (isReclaimedFirst) expect(reclaimAttachments(node.host).released).to.have.length(1);
      node.succeed("ADD", "old", named);
      expect(node.leases()).to.deep.equal({ "10.1.0.2": "old" });
      node.lose("old");
      expect(reclaimAttachments(node.host).released).to.have.length(1);
    });
  }

  it("loses its names at a DEL that lacks the arguments of ADD", () => {
    const list = () => node.files.list(NAMES).filter((name) => name.endsWith(".record"));
    node.succeed("ADD", "old");
    expect(list()).to.have.length(1);
    node.arguments = () => "";
    node.succeed("DEL", "old");
    expect(list()).to.deep.equal([]);
  });

  const unproven: Readonly<Record<string, () => unknown>> = {
    "a call holds its lock"() {
      node.succeed("ADD", "old");
      node.lose("old");
      lockAttachment(node.files, { network: "web", containerId: "old", ifname: "eth0" });
    },
    "another main plugin leased the address": () => node.succeed("ADD", "old", {}, hostLocal),
    "another IPAM plugin wrote the lease": () => node.write(`${DATA_DIR}/web/10.1.0.2`, "old\r\neth0"),
    "another plugin has attached the container again"() {
      node.succeed("ADD", "old");
      node.lose("old");
      node.write(`${DATA_DIR}/web/10.1.0.2`, "old\r\neth0");
    },
    "its link has another alias"() {
      node.succeed("ADD", "old");
      node.kernel.apply([{ do: "link.set", dev: node.linkOf("old"), set: { alias: "web server" } }]);
    },
    "its link has another name"() {
      const link = { kind: "veth", name: node.linkOf("old"), peer: { name: "collision" } } as const;
      node.kernel.apply([{ do: "link.add", link }]);
      node.succeed("ADD", "old");
      node.lose("old");
    },
  };
  for (const [condition, prepare] of Object.entries(unproven)) {
    it(`keeps its lease if ${condition}`, () => {
      prepare();
      node.succeed("ADD", "other");
      expect(reclaimAttachments(node.host)).to.deep.include({ attachments: [], failures: [] });
      expect(errorOf(node.call("STATUS", "", {}, pluginFor("bridge"))).code).to.equal(50);
      expect(errorOf(node.call("ADD", "next")).code).to.equal(111);
      expect(node.leases()).to.deep.equal({ "10.1.0.2": "old", "10.1.0.3": "other" });
    });
  }

  it("is invisible from another network namespace", () => {
    node.succeed("ADD", "old");
    node.kernel.createNetns("/run/netns/host2");
    const other = node.kernel.within(node.kernel.openNetns("/run/netns/host2") as Netns);
    expect(reclaimAttachments({ kernel: () => other, files: node.files }).attachments).to.deep.equal([]);
    expect(node.leases()).to.deep.equal({ "10.1.0.2": "old" });
  });
});
