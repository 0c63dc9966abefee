import { expect } from "chai";
import { reclaimAttachments, restoreLeases } from "../../../cni/reclaim.ts";
import { AttachmentHost, DATA_DIR } from "../../support/cni/attachment-host.ts";
import { errorOf } from "../../support/cni/host.ts";

const [LEASES, INDEX] = [`${DATA_DIR}/web`, `${DATA_DIR}/.dcos-net/web`];

describe("the lease of a running container", () => {
  let node: AttachmentHost;
  beforeEach(() => {
    node = new AttachmentHost();
    node.succeed("ADD", "old");
  });

  const listFiles = (directory: string) => node.files.list(directory).map((name) => `${directory}/${name}`);
  const fill = (text: string, ...directories: string[]): void => {
    for (const path of directories.flatMap(listFiles)) node.files.write(path, text);
  };
  const damages: Readonly<Record<string, () => void>> = {
    emptied: () => fill("", LEASES),
    "emptied with the index": () => fill("", LEASES, INDEX),
    truncated: () => fill("ol", LEASES),
    "garbled with the index": () => fill("\0\x01 ?", LEASES, INDEX),
    deleted: () => node.files.remove(`${LEASES}/10.1.0.2`),
    "deleted with its directory"() {
      for (const path of listFiles(LEASES)) node.files.remove(path);
      node.files.removeDirectory(LEASES);
    },
  };

  for (const [name, damage] of Object.entries(damages)) {
    describe(`that was ${name}`, () => {
      beforeEach(damage);

      it("is given to no other container", () => {
        expect(node.call("ADD", "rival", { runtimeConfig: { ips: ["10.1.0.2"] } }).exitCode).to.equal(1);
        node.succeed("ADD", "next");
        expect(errorOf(node.call("ADD", "last")).code).to.equal(111);
        expect(node.leases()["10.1.0.3"]).to.equal("next");
      });

      it("survives GC", () => {
        node.succeed("GC", "", { "cni.dev/valid-attachments": [{ containerID: "old", ifname: "eth0" }] });
        node.succeed("ADD", "next");
        expect(node.leases()).to.deep.equal({ "10.1.0.2": "old", "10.1.0.3": "next" });
      });

      it("is restored by the agent, and released when the container ends", () => {
        expect(restoreLeases(node.host).restored).to.have.length(1);
        expect(node.leases()).to.deep.equal({ "10.1.0.2": "old" });
        node.lose("old");
        reclaimAttachments(node.host);
        expect(node.leases()).to.deep.equal({});
      });
    });
  }

  it("is not restored after the container has ended", () => {
    node.lose("old");
    fill("", LEASES, INDEX);
    node.succeed("ADD", "next", { runtimeConfig: { ips: ["10.1.0.2"] } });
    expect(node.leases()).to.deep.equal({ "10.1.0.2": "next" });
  });
});
