import { expect } from "chai";
import type { Task } from "../../../../inventory/task.ts";
import { sampleTask } from "../../../support/cluster/facts.ts";
import { TableCluster } from "../../../support/services/cluster.ts";
import { HASHES } from "../../../support/services/model.ts";
import { composeTask, type Labels } from "../../../support/services/tasks.ts";

const OPEN = { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: "shop.example" };
const protect = (hash: string) => ({ ...OPEN, HAPROXY_0_AUTH: `site:user:${hash}` });
const [OLD, NEW] = ["9.0.1.1", "9.0.1.2"];

const RUNTIMES: Readonly<Record<string, (address: string, labels: Labels) => Task>> = {
  Compose: (address, labels) => composeTask("shop", "web", labels, { name: address, address }),
  Mesos: (address, values) =>
    sampleTask({
      id: `web.instance-${address}`,
      at: address === NEW ? 2e6 : 1e6,
      mode: "container",
      addresses: [{ address }],
      ports: [{ protocol: "tcp", container: 80, vips: [] }],
      l7: { values },
    }),
};

for (const [runtime, build] of Object.entries(RUNTIMES)) {
  describe(`two versions with different access labels on ${runtime}`, () => {
    /** Returns the receivers of a request without a password, and with each of the two passwords. */
    function reach(old: Labels, next: Labels): string[][] {
      const cluster = new TableCluster(1);
      for (const task of [build(OLD, old), build(NEW, next)]) cluster.start(0, task);
      return [undefined, HASHES.one, HASHES.two].map((hash) => cluster.first.route("shop.example", "/", hash));
    }

    it("asks for a password that either version has", () => {
      expect(reach(OPEN, protect(HASHES.one))).to.deep.equal([[], [OLD, NEW], []]);
      expect(reach(protect(HASHES.one), OPEN)).to.deep.equal([[], [OLD, NEW], []]);
    });

    it("sends no request to a version under the other version's password", () => {
      const [open, one, two] = reach(protect(HASHES.one), protect(HASHES.two));
      expect(open).to.deep.equal([]);
      expect([one, two]).to.be.deep.oneOf([
        [[OLD], []],
        [[], [NEW]],
      ]);
    });
  });
}
