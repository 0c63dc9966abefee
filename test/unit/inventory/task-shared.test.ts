import { expect } from "chai";
import { parseDiscoveryPorts } from "../../../inventory/adapters/mesos/task-ports.ts";
import { applyPortLabels } from "../../../inventory/port-labels.ts";
import { isSharedPort } from "../../../inventory/task.ts";

describe("isSharedPort", () => {
  const fromDocker = (labels: Record<string, string>, host?: number) =>
    applyPortLabels([{ protocol: "tcp", container: 80, ...(host !== undefined && { host }) }], labels).map(
      isSharedPort,
    );
  const fromMesos = (labels: Record<string, string>) => {
    const list = Object.entries({ ...labels, "network-scope": "container" }).map(([key, value]) => ({ key, value }));
    return parseDiscoveryPorts([{ number: 80, protocol: "tcp", labels: { labels: list } }]).map(isSharedPort);
  };

  for (const [source, read] of Object.entries({ Docker: fromDocker, Mesos: fromMesos })) {
    it(`needs a virtual IP and exactly L4LB_SHARED=true in ${source} labels`, () => {
      expect(read({ VIP_0: "/db:80", L4LB_SHARED: "true" })).to.deep.equal([true]);
      expect(read({ VIP_0: "/db:80" })).to.deep.equal([false]);
      expect(read({ VIP_0: "/db:80", L4LB_SHARED: "yes" })).to.deep.equal([false]);
      expect(read({ L4LB_SHARED: "true" })).to.deep.equal([false]);
    });
  }

  it("is true for the virtual IP of a published port", () => {
    expect(fromDocker({ VIP_0: "/db:80", L4LB_SHARED: "false" }, 31_000)).to.deep.equal([true]);
  });
});
