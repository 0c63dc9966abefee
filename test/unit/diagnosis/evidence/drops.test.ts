import { expect } from "chai";
import { explainDrop } from "../../../../diagnosis/evidence/drops.ts";

describe("the advice for a drop reason", () => {
  it("removes a queueing discipline only in a container", () => {
    const packet = { direction: "request", destination: "9.0.0.1", destinationPort: 80 };
    const event = { reason: "QDISC_DROP", device: "eth0", packet };
    const events = [{ type: "condition", condition: "qdisc", device: "eth0", value: "tbf" }];
    const explain = (container?: object) =>
      explainDrop({ event, node: "n1", namespace: { events, container } } as never, "tcp");
    expect(explain()?.remedy).to.equal("check the queueing discipline on node n1: `tc -s qdisc show dev eth0`");
    expect(explain({ name: "web", netns: "/run/web" })?.command).to.equal(
      "nsenter --net=/run/web tc qdisc del dev eth0 root",
    );
  });
});
