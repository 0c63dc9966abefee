import { expect } from "chai";
import * as fc from "fast-check";
import type { EncryptedRouting } from "../../../../cluster/networks/applied.ts";
import { PeerPaths } from "../../../../overlay/encryption/paths.ts";

type Mode = EncryptedRouting["mode"];

/** A node with one peer. It removes its device as the agent does. */
class SimulatedNode {
  mode: Mode = "off";
  paths: PeerPaths | undefined;

  get route(): "wireguard" | "vxlan" {
    return this.paths?.states.get("peer")?.isEncrypted ? "wireguard" : "vxlan";
  }

  accepts(tunnel: "wireguard" | "vxlan"): boolean {
    return tunnel === "wireguard" ? this.paths !== undefined : this.mode !== "required";
  }

  setMode(mode: Mode): void {
    this.mode = mode;
    if (mode !== "off") this.paths ??= new PeerPaths(mode);
    this.paths?.setMode(mode);
    this.paths?.setPeers(["peer"], new Set());
  }

  tick(peer: SimulatedNode, isPortOpen = true): void {
    const carries = (to: SimulatedNode, tunnel: "wireguard" | "vxlan") =>
      to.accepts(tunnel) && (isPortOpen || tunnel === "vxlan");
    for (const { through } of this.paths?.takeProbes() ?? []) {
      if (carries(peer, through) && carries(this, peer.route)) this.paths?.recordAnswer("peer", through, peer.route);
    }
    if (this.mode === "off" && this.paths?.isInUse === false) this.paths = undefined;
  }
}

function createPair(...modes: Mode[]) {
  const [a, b] = [new SimulatedNode(), new SimulatedNode()];
  const run = (isPortOpen = true) => {
    for (let tick = 0; tick < 100; tick++) {
      a.tick(b, isPortOpen);
      b.tick(a, isPortOpen);
    }
  };
  for (const mode of modes) {
    for (const node of [a, b]) node.setMode(mode);
    run();
  }
  return { a, b, run };
}

describe("the choice of the tunnel for a peer", () => {
  for (const [history, mode, route] of [
    [[], "preferred", "wireguard"],
    [["preferred"], "required", "wireguard"],
    [["preferred"], "off", "vxlan"],
    [["preferred", "required"], "preferred", "wireguard"],
    [["preferred", "required"], "standby", "vxlan"],
    [["preferred", "required"], "off", "vxlan"],
  ] as const) {
    it(`never sends into a closed tunnel from ${history.at(-1) ?? "off"} to ${mode}, in any order`, async () => {
      const steps = fc.array(fc.record({ isFirst: fc.boolean(), learns: fc.nat(15) }), { maxLength: 80, size: "max" });
      const property = fc.property(steps, (sequence) => {
        const { a, b, run } = createPair(...history);
        for (const { isFirst, learns } of sequence) {
          const [node, peer] = isFirst ? [a, b] : [b, a];
          if (learns === 0) node.setMode(mode);
          else node.tick(peer);
          expect([b.accepts(a.route), a.accepts(b.route)]).to.deep.equal([true, true]);
        }
        for (const node of [a, b]) node.setMode(mode);
        run();
        expect([a.route, b.route]).to.deep.equal([route, route]);
        expect([a, b].map((node) => node.accepts("wireguard"))).to.deep.equal([mode !== "off", mode !== "off"]);
      });
      await fc.assert(property);
    });
  }

  it("falls back to VXLAN while WireGuard is blocked, and returns afterward", () => {
    const { a, run } = createPair("preferred");
    run(false);
    expect(a.paths?.states.get("peer")).to.include({ isEncrypted: false, isAnswering: false });
    run();
    expect(a.route).to.equal("wireguard");
  });

  it("never falls back if encryption is required", () => {
    const { a, run } = createPair("preferred", "required");
    run(false);
    expect(a.paths?.states.get("peer")).to.include({ isEncrypted: true, isAnswering: false });
  });

  it("probes a peer again before it falls back from required", () => {
    const { a, run } = createPair("preferred", "required");
    run(false);
    a.setMode("preferred");
    expect(a.route).to.equal("wireguard");
    run(false);
    expect(a.route).to.equal("vxlan");
  });

  it("does not keep the device for a peer that is gone", () => {
    const { a, b } = createPair("preferred", "required");
    a.setMode("off");
    for (let tick = 0; tick < 100; tick++) a.tick(b, false);
    expect(a.paths).to.equal(undefined);
  });

  it("probes stable peers at a rate that does not grow with the cluster", () => {
    const paths = new PeerPaths("required");
    paths.setPeers(
      Array.from({ length: 200 }, (_, index) => `n${index}`),
      new Set(),
    );
    const tick = () => paths.takeProbes().map(({ node }) => paths.recordAnswer(node, "wireguard", "wireguard")).length;
    const counts = Array.from({ length: 400 }, tick);
    expect(Math.max(...counts)).to.equal(64);
    expect(counts.reduce((sum, count) => sum + count)).to.equal(400);
  });
});
