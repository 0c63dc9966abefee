import { expect } from "chai";
import { diagnose } from "../../../agent/health/diagnose.ts";
import { explainDrop } from "../../../diagnosis/evidence/drops.ts";
import { explainFault } from "../../../diagnosis/evidence/faults.ts";
import { HEALTHY_NODE, SEEN_AT } from "../../support/diagnosis-examples.ts";
import { RULES } from "../../support/features.ts";

describe("advice that could weaken the host", () => {
  it("deletes a route only if it lies within the overlay's range", () => {
    const advise = (route: string, isInRange: boolean) => {
      const misroutedSubnets = [{ node: "n2", name: "n2", subnet: "9.0.1.0/24", range: "9.0.0.0/8", route, isInRange }];
      return diagnose({ ...HEALTHY_NODE, misroutedSubnets }, () => SEEN_AT, RULES)[0]?.remedy;
    };
    const advice = "find the program that added the route and configure it not to route 9.0.0.0/8";
    expect(advise("default dev tun0", false)).to.equal(advice);
    expect(advise("9.0.1.0/25 dev tun0", true)).to.equal(
      `delete the route: \`ip route del 9.0.1.0/25 dev tun0\`; then ${advice}`,
    );
  });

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

  it("names the host's arp_ignore without a command", () => {
    const packet = { direction: "request", source: "9.0.0.2", destination: "9.0.0.1", destinationPort: 80 };
    const event = { condition: "arp-ignore", device: "m-dcos", value: "8", packet };
    const conclusion = explainFault({ protocol: "tcp" } as never, { event, node: "n1", namespace: {} } as never);
    expect(conclusion?.remedy).to.equal("check the sysctl arp_ignore for m-dcos and for all interfaces on node n1");
    expect(conclusion).not.to.have.property("command");
  });
});
