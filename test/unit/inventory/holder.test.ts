import { expect } from "chai";
import { chooseHolder } from "../../../inventory/holder.ts";
import type { Workload } from "../../../inventory/workload.ts";
import { findSubjects } from "../../../policy/subjects.ts";
import { sampleTask, taskFact } from "../../support/cluster/facts.ts";
import { localTaskFact, viewWith } from "../../support/cluster/inventory.ts";

const ADDRESS = "9.0.1.6";

function shareAddress(count: number) {
  const tasks = Array.from({ length: count }, (_, index) =>
    sampleTask({ id: `site-${index}`, mode: "container", observer: "node", addresses: [{ address: ADDRESS }] }),
  );
  return viewWith(...tasks.map((task, index) => taskFact("n1", task, 1, index === 7 ? 2000 : 1000))).snapshot()
    .inventory;
}

describe("an address with many claimants", () => {
  it("goes to the latest one, with a constant amount of work for each", () => {
    const countReads = (count: number): number => {
      let reads = 0;
      const watch = (workload: Workload) =>
        new Proxy(workload, {
          get(target, field) {
            reads++;
            return Reflect.get(target, field);
          },
        });
      expect(chooseHolder(shareAddress(count).claimants(ADDRESS).map(watch), ADDRESS, "n1")?.instance).to.equal(
        "site-7",
      );
      return reads;
    };
    expect(countReads(1000)).to.be.at.most(11 * countReads(100));
  });

  it("has its claimants built once for each inventory", () => {
    const inventory = shareAddress(100);
    expect(inventory.claimants(ADDRESS)).to.have.length(100).and.equal(inventory.claimants(ADDRESS));
    expect(inventory.at(ADDRESS)).to.equal(inventory.claimants(ADDRESS).find(({ instance }) => instance === "site-7"));
  });
});

describe("the tasks in a node's files that have the same address", () => {
  const describeTask = (name: string, observedAt: number) => {
    const identity = { labels: { [name]: "yes" }, groups: [name] };
    const ports = [{ protocol: "tcp" as const, container: observedAt, vips: [] }];
    return { ...localTaskFact("n1", "file", "shop", { id: name, name, identity, ports }), observedAt };
  };

  it("are one container with all their labels, groups and ports, whichever was published last", () => {
    const { inventory } = viewWith(describeTask("api", 1000), describeTask("web", 2000)).snapshot();
    expect(inventory.at(ADDRESS)?.service).to.equal("api");
    for (const workload of inventory.claimants(ADDRESS)) {
      const [subject] = findSubjects(inventory, workload);
      expect(subject).to.deep.include({ name: "api", labels: { api: "yes", web: "yes" }, groups: ["api", "web"] });
      expect(subject?.ports.map(({ container }) => container)).to.deep.equal([1000, 2000]);
    }
  });
});
