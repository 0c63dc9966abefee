import { expect } from "chai";
import { hostLocal } from "../../../cni/host-local.ts";
import { openLeaseStore } from "../../../cni/lease-store.ts";
import { createPortmapPlugin } from "../../../cni/portmap.ts";
import { reclaimAttachments } from "../../../cni/reclaim.ts";
import { releaseLeaseHolders } from "../../../containers/cli/release-leases.ts";
import { AttachmentHost, DATA_DIR, NAMES, publish } from "../../support/cni/attachment-host.ts";

const TASK_FILE = "/tasks/podman.json";
const OLD = { ...publish(8080), macspoofchk: true, dcosNet: { names: { directory: NAMES }, taskFile: TASK_FILE } };

describe("the release of an attachment", () => {
  let node: AttachmentHost;
  beforeEach(() => {
    node = new AttachmentHost();
    node.succeed("ADD", "old", OLD);
    node.succeed("ADD", "other", publish(8081));
    node.write(TASK_FILE, JSON.stringify({ tasks: [{ name: "old", addresses: ["10.1.0.2"] }] }));
    for (const address of ["10.1.0.2", "10.1.0.3"]) node.addFlowTo(address);
  });

  const callers: Readonly<Record<string, () => unknown>> = {
    DEL: () => node.succeed("DEL", "old", OLD),
    GC: () => node.succeed("GC", "", { "cni.dev/valid-attachments": [{ containerID: "other", ifname: "eth0" }] }),
    "ipam gc"() {
      const pool = {
        dataDir: DATA_DIR,
        store: openLeaseStore(node.host, DATA_DIR, "web"),
        findTaskFile: () => undefined,
      };
      releaseLeaseHolders(node.host, pool, (leases) => leases.filter(({ holder }) => holder.id === "old"));
    },
    "the agent"() {
      node.lose("old");
      reclaimAttachments(node.host);
    },
    STATUS() {
      node.lose("old");
      node.succeed("STATUS", "");
    },
  };
  for (const [caller, release] of Object.entries(callers)) {
    it(`by ${caller} removes all of its resources and no others`, () => {
      release();
      expect(node.leases()).to.deep.equal({ "10.1.0.3": "other" });
      expect(node.kernel.link(node.linkOf("old"))).to.equal(undefined);
      expect(node.firewallOwners()).to.deep.equal(["other"]);
      expect(node.flowTargets()).to.deep.equal(["10.1.0.3"]);
      expect(node.files.list(NAMES).map((name) => name.split("-")[0])).to.have.members(["released", "other"]);
      expect(node.files.list(`${NAMES}/released`)).to.have.length(1);
      expect(node.files.stat(TASK_FILE)).to.equal(undefined);
      expect(node.files.list("/run/dcos-net/attachments")).to.have.length(1);
    });
  }

  it("keeps the task file's addresses on other networks", () => {
    node.write(TASK_FILE, JSON.stringify({ tasks: [{ name: "old", addresses: ["10.1.0.2", "10.2.0.2"] }] }));
    node.succeed("DEL", "old", OLD);
    expect(JSON.parse(node.read(TASK_FILE))).to.deep.equal({ tasks: [{ name: "old", addresses: ["10.2.0.2"] }] });
  });

  for (const point of ["nftables", "conntrack"] as const) {
    it(`keeps the lease after a failure of ${point}, until a retry succeeds`, () => {
      node.lose("old");
      node.kernel.failNext("ENOMEM", point);
      expect(reclaimAttachments(node.host).failures).to.have.length(1);
      expect(node.leases()).to.include({ "10.1.0.2": "old" });
      expect(reclaimAttachments(node.host).failures).to.deep.equal([]);
      expect([node.leases(), node.flowTargets()]).to.deep.equal([{ "10.1.0.3": "other" }, ["10.1.0.3"]]);
    });
  }

  it("succeeds on a kernel without conntrack netlink", () => {
    node.kernel.failNext("EINVAL", "conntrack");
    node.succeed("DEL", "old", OLD);
    expect(node.leases()).to.deep.equal({ "10.1.0.3": "other" });
  });

  it("leaves the flows of the address's next holder in place", () => {
    node.lose("old");
    node.files.remove(`${DATA_DIR}/web/10.1.0.2`);
    node.succeed("ADD", "next");
    node.addFlowTo("10.1.0.2");
    expect(reclaimAttachments(node.host).attachments).to.have.length(1);
    node.succeed("DEL", "old", OLD);
    expect([node.leases()["10.1.0.2"], node.flowTargets()]).to.deep.equal(["next", ["10.1.0.3", "10.1.0.2"]]);
  });
});

describe("a reallocated address", () => {
  for (const [title, before, after, plugin] of [
    ["host port", publish(8080), {}, undefined],
    ["host port without masquerading", { ...publish(8080), ipMasq: false }, { ipMasq: false }, undefined],
    ["host port that had no masquerading", { ...publish(8080), ipMasq: false }, {}, undefined],
    ["host port under another main plugin", publish(8080), {}, hostLocal],
    ["masquerading", {}, { ipMasq: false }, undefined],
    ["spoofing protection", { macspoofchk: true }, {}, undefined],
  ] as const) {
    it(`loses its previous holder's ${title} and flows`, () => {
      const node = new AttachmentHost();
      node.succeed("ADD", "old", before);
      node.lose("old");
      node.addFlowTo("10.1.0.2");
      node.files.remove(`${DATA_DIR}/web/10.1.0.2`);
      node.succeed("ADD", "next", { ...after, runtimeConfig: { ips: ["10.1.0.2"] } }, plugin);
      expect(node.firewallOwners()).to.not.include("old");
      expect(node.flowTargets()).to.deep.equal([]);
    });
  }

  it("is cleared without reading the host ports of masqueraded containers", () => {
    const node = new AttachmentHost();
    node.succeed("ADD", "other", publish(8080));
    const { nftables } = node.kernel;
    const { elements } = nftables;
    const read: string[] = [];
    nftables.elements = (family, table, set) => {
      read.push(set);
      return elements(family, table, set);
    };
    node.succeed("ADD", "next");
    expect(read).to.deep.equal([]);
  });

  it("loses a host port of another network, unless that container is running", () => {
    const node = new AttachmentHost();
    const prevResult = { cniVersion: "1.1.0", ips: [{ address: "10.1.0.2/24" }] };
    node.succeed("ADD", "twin", {
      name: "lab",
      bridge: "lab0",
      ipMasq: false,
      runtimeConfig: { ips: ["10.1.0.3"], portMappings: [{ hostPort: 8081, containerPort: 80, protocol: "tcp" }] },
    });
    node.succeed("ADD", "gone", { ...publish(8080), name: "ptp", prevResult }, createPortmapPlugin("portmap"));
    expect(node.firewallOwners()).to.deep.equal(["gone", "twin"]);
    for (const id of ["a", "b"]) node.succeed("ADD", id, { isGateway: false, ipMasq: false });
    expect(node.firewallOwners()).to.deep.equal(["twin"]);
  });
});
