import { expect } from "chai";
import { isInDcosMode, PROTOCOL, readProtocol } from "../../../../cluster/membership/protocol.ts";
import { servesMesosDns } from "../../../../dns/agent/mesos-forward-zone.ts";
import type { NodeView } from "../../../../facts/view.ts";
import { listCapabilities } from "../../../../history/previous-release/peers.ts";

describe("a node fact", () => {
  const OUTDATED = { features: ["definition", "isolation"] };
  const dcos = { mode: "dcos" };

  it("has the protocol that it announces, or else the one that its capabilities imply", () => {
    const current = { protocol: PROTOCOL, ...listCapabilities() };
    const bodies = [current, listCapabilities(), listCapabilities({ dcos }), OUTDATED, {}];
    expect(bodies.map(readProtocol)).to.deep.equal([PROTOCOL, 1, 1, 0, 0]);
  });

  it("shows the DC/OS mode, even in the first fact of the previous release", () => {
    expect([{ dcos }, listCapabilities({ dcos })].map(isInDcosMode)).to.deep.equal([true, true]);
    for (const body of [{ dcos: { mode: "full" } }, listCapabilities(), OUTDATED, {}])
      expect(isInDcosMode(body)).to.equal(false);
  });

  it("shows Mesos-DNS in either form", () => {
    const bodies = [{ mesosDns: true }, listCapabilities({ mesosDns: true }), listCapabilities()];
    expect(bodies.map((body) => servesMesosDns({ fact: { body } } as NodeView))).to.deep.equal([true, true, false]);
  });
});
