import { expect } from "chai";
import { explainFault } from "../../../../diagnosis/evidence/faults.ts";

describe("the advice for a kernel state", () => {
  it("names the host's arp_ignore without a command", () => {
    const packet = { direction: "request", source: "9.0.0.2", destination: "9.0.0.1", destinationPort: 80 };
    const event = { condition: "arp-ignore", device: "m-dcos", value: "8", packet };
    const conclusion = explainFault({ protocol: "tcp" } as never, { event, node: "n1", namespace: {} } as never);
    expect(conclusion?.remedy).to.equal("check the sysctl arp_ignore for m-dcos and for all interfaces on node n1");
    expect(conclusion).not.to.have.property("command");
  });
});
