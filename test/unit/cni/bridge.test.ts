import { expect } from "chai";
import { createBridgePlugin } from "../../../cni/bridge.ts";
import type { Plugin } from "../../../cni/protocol.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";
import { callPlugin, cniMachine } from "../../support/cni-host.ts";

const PLUGIN = createBridgePlugin("dcos", "", true);

function deleteLink(): never {
  throw new Error("the link is busy");
}

const UNABLE_TO_DELETE: Plugin = {
  ...PLUGIN,
  add: (call, host) => PLUGIN.add(call, { ...host, deleteLink }),
  del: (call, host) => PLUGIN.del(call, { ...host, deleteLink }),
};

describe("the bridge plugin's lease", () => {
  for (const [title, routes, addStatus] of [
    ["a DEL", [], 0],
    ["the rollback of an ADD", [{ dst: "10.9.0.0/24", gw: "10.1.0.1", scope: 254 }], 1],
  ] as const) {
    it(`stays if ${title} cannot delete the link, until a DEL succeeds`, () => {
      const kernel = cniMachine();
      const { append: _, ...files } = new FakeDisk().files();
      files.makeDirectory("/proc/sys/kernel/random");
      files.write("/proc/sys/kernel/random/boot_id", "11111111-2222-3333-4444-555555555555\n");
      const ipam = { type: "host-local", subnet: "10.1.0.0/24", dataDir: "/leases", routes };
      const stdin = { cniVersion: "1.1.0", name: "web", type: "dcos", ipam };
      const run = (plugin: Plugin, verb: string): number =>
        callPlugin(plugin, { kernel, stdin, files, env: { CNI_COMMAND: verb } }).exitCode;
      expect(run(UNABLE_TO_DELETE, "ADD")).to.equal(addStatus);
      expect(run(UNABLE_TO_DELETE, "DEL")).to.equal(1);
      expect(files.list("/leases/web")).to.include("10.1.0.2");
      expect(run(PLUGIN, "DEL")).to.equal(0);
      expect(files.list("/leases/web")).to.not.include("10.1.0.2");
    });
  }
});
