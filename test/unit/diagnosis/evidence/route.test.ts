import { expect } from "chai";
import type { Evidence } from "../../../../diagnosis/evidence/model.ts";
import { selectFlow } from "../../../../diagnosis/evidence/route.ts";

const FLOW = { protocol: "tcp", source: "9.0.0.2", destination: "9.0.1.2", destinationPort: 80 };
const REQUEST = { ...FLOW, direction: "request", sourcePort: 40_000, isTunnel: false };

function namespace(hooks: string[], fields = {}) {
  const events = hooks.map((hook) => ({ type: "seen", family: "inet", hook, position: "end", packet: REQUEST }));
  return { isTraced: true, isTruncated: false, events, ...fields };
}

const CLIENT = namespace(["output", "postrouting"], { container: { name: "client", netns: "" } });

describe("a peer's events in the capture of a real client", () => {
  for (const [condition, namespaces, kept] of [
    ["the client's node saw nothing", [namespace([])], 0],
    ["the request ended on the client's node", [namespace(["prerouting"]), CLIENT], 0],
    ["the request left the client's node", [namespace(["prerouting", "postrouting"]), CLIENT], 1],
    ["the request bypassed the host's netfilter", [namespace([]), CLIENT], 1],
    ["the client's node lost events", [namespace([], { isTruncated: true })], 1],
    ["the client's node has no trace", [], 1],
  ] as const)
    it(`${kept ? "count" : "belong to another transmission"} if ${condition}`, () => {
      const nodes = [
        { node: "a", namespaces, limits: [] },
        { node: "b", sourcePort: 40_000, namespaces: [namespace(["prerouting"])], limits: [] },
      ];
      const selected = selectFlow({ flow: FLOW, nodes } as unknown as Evidence);
      expect(selected.nodes[1]?.namespaces[0]?.events).to.have.length(kept);
    });
});
