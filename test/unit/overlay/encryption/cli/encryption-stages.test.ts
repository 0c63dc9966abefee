import { expect } from "chai";
import { changeEncryption, describeExceptions } from "../../../../../overlay/encryption/cli/encryption-stages.ts";
import type { EncryptionStatus, NodeEncryptionStatus } from "../../../../../overlay/encryption/status.ts";

type Mode = EncryptionStatus["mode"];
const TIMEOUT_MS = 120_000;

/** Runs a change against a cluster whose nodes depend only on the mode. Each poll takes `pollMs` on the clock. */
async function change(from: Mode, to: Mode, pollMs: number, nodesIn: (mode: Mode) => NodeEncryptionStatus[]) {
  let [mode, now] = [from, 0];
  const status = await changeEncryption(to, undefined, {
    async request(body) {
      mode = body?.mode ?? mode;
      now += pollMs;
      return { mode, appliedMode: mode, port: 64_001, nodes: nodesIn(mode) };
    },
    note() {},
    clock: { monotonic: () => now },
    timeoutMs: TIMEOUT_MS,
  });
  return { lines: describeExceptions(status), elapsedMs: now };
}

function node(name: string, mode: Mode, fields: Partial<NodeEncryptionStatus> = {}): NodeEncryptionStatus {
  return { id: name, name, alive: true, mode, implementation: "kernel", ...fields };
}

const failureOf = (work: Promise<unknown>) => work.then(() => "success", String);

describe("a change of the encryption mode", () => {
  const absent = node("c", "required", { alive: false, tunnel: { state: "encrypted" } });
  const obstacle = { cause: "a does not reach b through WireGuard", remedy: "allow the port", isLasting: false };
  const blocked = (mode: Mode) => [node("a", mode, { obstacle }), node("b", mode)];

  it("reaches `off` although the devices remain for an absent node, and names that node", async () => {
    const { lines } = await change("required", "off", TIMEOUT_MS, (mode) => [node("a", mode), node("b", mode), absent]);
    expect(lines).to.deep.equal(["These nodes keep their previous mode until they return: c."]);
  });

  it("is refused with the requested mode if a node is behind NAT", async () => {
    expect(await failureOf(change("required", "off", 1, (mode) => [node("b", mode, { nat: {} })]))).to.include(
      "mode to off: VXLAN cannot reach the nodes behind NAT: b",
    );
  });

  it("waits for the traffic of live nodes to return to VXLAN", async () => {
    const encrypted = (mode: Mode) => [node("b", mode, { tunnel: { state: "encrypted" } }), absent];
    for (const nodesIn of [encrypted, (mode: Mode) => [node("b", mode)]])
      expect(await failureOf(change("preferred", "off", TIMEOUT_MS, nodesIn))).to.include(
        "for b to apply the mode off",
      );
  });

  it("reaches `preferred` soon despite a blocked port, and names the nodes that stay in plaintext", async () => {
    const { lines, elapsedMs } = await change("off", "preferred", 6000, blocked);
    expect(lines).to.deep.equal(["Some traffic stays in plaintext:", `  ${obstacle.cause}`]);
    expect(elapsedMs).to.be.at.most(30_000);
  });

  it("does not reach `required` with a blocked port", async () => {
    expect(await failureOf(change("off", "required", TIMEOUT_MS, blocked))).to.include(obstacle.cause);
  });
});
