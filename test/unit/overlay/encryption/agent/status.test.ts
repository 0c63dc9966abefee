import { expect } from "chai";
import type { KnownMember } from "../../../../../cluster/membership/member.ts";
import type { NodeBody } from "../../../../../facts/fact.ts";
import { FactView } from "../../../../../facts/view.ts";
import { buildEncryptionStatus, type StatusSource } from "../../../../../overlay/encryption/agent/status.ts";
import type { PeerReport } from "../../../../../overlay/encryption/model.ts";
import { requireReadyForRequired } from "../../../../../overlay/encryption/status.ts";
import { nodeFact } from "../../../../support/cluster/facts.ts";

const READY = { encryption: { mode: "preferred", publicKey: "key" } };
const WORKING: PeerReport = { route: "wireguard", isAnswering: true, returnRoute: "wireguard", lastHandshake: 1 };

interface Situation {
  readonly mode?: "preferred" | "required";
  readonly body?: Partial<NodeBody>;
  readonly status?: KnownMember["status"];
  readonly peer?: Partial<PeerReport>;
}

/** Builds the status of node a, whose only peer is node b. */
function describeCluster({ mode = "preferred", body = READY, status = "alive", peer }: Situation) {
  const view = new FactView();
  const bodies = Object.entries<Partial<NodeBody>>({ a: READY, b: body });
  for (const [id, fields] of bodies) {
    const fact = nodeFact(id);
    view.apply([{ type: "put", fact: { ...fact, body: { ...fact.body, name: id, ...fields } } }]);
  }
  const source: StatusSource = {
    self: { id: "a", name: "a", role: "agent", addresses: [], startedAt: 0 },
    facts: { view },
    members: () => [{ id: "a", status: "alive" } as KnownMember, { id: "b", status } as KnownMember],
    current: () => undefined,
  };
  const accepted = bodies.flatMap(([id, { encryption }]) => (encryption?.publicKey ? [[id, id] as const] : []));
  return buildEncryptionStatus(source, {
    setting: { mode, port: 64_001 },
    report: { mode, implementation: "kernel", problem: undefined, peers: new Map([["b", { ...WORKING, ...peer }]]) },
    keys: { accepted: new Map(accepted), refused: new Map() },
    problem: undefined,
  });
}

describe("the encryption status", () => {
  const NO_TUNNEL = { route: "vxlan", isAnswering: false, returnRoute: undefined } as const;
  const states: readonly (readonly [string, Situation])[] = [
    ["encrypted undefined", {}],
    ["plaintext one-way", { peer: { returnRoute: "vxlan" } }],
    ["plaintext switching", { peer: { route: "vxlan" } }],
    ["plaintext no-response", { peer: NO_TUNNEL }],
    ["plaintext down", { peer: NO_TUNNEL, status: "unreachable" }],
    ["plaintext dcos-mode", { peer: NO_TUNNEL, body: { dcos: { mode: "dcos" } } }],
    ["cut-off no-response", { mode: "required", peer: { isAnswering: false } }],
    ["cut-off no-key", { mode: "required", peer: { ...NO_TUNNEL, route: "none" }, body: {} }],
  ];
  for (const [expected, situation] of states) {
    it(`is "${expected}" for ${JSON.stringify(situation)}`, () => {
      const { state, reason } = describeCluster(situation).nodes[1]?.tunnel ?? {};
      expect(`${state} ${reason}`).to.equal(expected);
    });
  }

  const withField = (fields: object) => ({ ...READY, encryption: { ...READY.encryption, ...fields } });
  const refusals: readonly (readonly [string, Situation])[] = [
    ["b uses the tunnel of DC/OS", { body: { dcos: { mode: "dcos" } } }],
    ["b has no tunnel key yet", { body: {} }],
    ["b is unreachable and has no tunnel key", { body: {}, status: "unreachable" }],
    ["b cannot encrypt: no module", { body: withField({ problem: "no module" }) }],
    ["b has not set up WireGuard yet", { body: withField({ mode: "off" }) }],
    ["b does not reach a through WireGuard", { body: withField({ unencrypted: ["a"] }) }],
  ];
  for (const [cause, situation] of refusals) {
    it(`prevents the mode required if ${cause}`, () => {
      expect(() => requireReadyForRequired(describeCluster(situation), "test")).to.throw(cause);
    });
  }

  it("allows the mode required despite an unreachable node that has a key, or a node that has left", () => {
    for (const situation of [{}, { status: "unreachable" }, { status: "left", body: {} }] as const)
      expect(() => requireReadyForRequired(describeCluster(situation), "test")).not.to.throw();
  });
});
