import { expect } from "chai";
import { listIgnoredFields, validateBody } from "../../../../agent/http/body.ts";
import { forgetNodes } from "../../../../agent/http/forget.ts";
import { buildRegistry } from "../../../../cluster/allocation/registry.ts";
import { PoolDocuments } from "../../../../cluster/definition/pool-documents.ts";
import { captureRequest } from "../../../../diagnosis/evidence/agent/protocol.ts";
import { writePool } from "../../../../l7lb/api/pools.ts";
import { deleteAgents } from "../../../../overlay/api/overlay.ts";
import { changeDrain } from "../../../../services/drains/api/drains.ts";
import { member, sampleState } from "../../../support/agent/api-state.ts";
import { memoryDefinition } from "../../../support/cluster/definition.ts";
import { network, rejectionOf } from "../../cluster/allocation/fixture.ts";

const POOL = { apiVersion: "V2", name: "web", haproxy: { frontends: [], backends: [] } };

/** A leading master with the pool `web` and the departed node `n9`. */
function setUp() {
  const sample = sampleState();
  sample.master = {
    network: network(),
    leading: { tunnel: { vni: 1024, port: 64_000 }, epoch: 1, registry: buildRegistry(network(), []) },
    problem: undefined,
  };
  sample.members.push(member("n9", "left"));
  const definition = memoryDefinition("m1");
  const pools = new PoolDocuments(definition, () => 1);
  void pools.write("web", JSON.stringify(POOL));
  const state = {
    ...sample.state,
    pools: () => pools.latest(),
    writePool: pools.write.bind(pools),
    openChange: definition.changes.open.bind(definition.changes),
  };
  return { state, effects: () => [[...pools.latest()], sample.forgotten.length, state.facts().drains.size] };
}

function invalidVariants(valid: object): unknown[] {
  const extra = ["dry_run", "dry-run", "DryRun", "isDryRun", "dry"].map((key) => ({ ...valid, [key]: true }));
  const changed = Object.keys(valid).flatMap((key) =>
    [undefined, null, 7, "", [1], ["../x"], [[]]].map((value) => ({ ...valid, [key]: value })),
  );
  return JSON.parse(JSON.stringify([null, "x", 1, [], [valid], {}, { ["__proto__"]: valid }, ...extra, ...changed]));
}

describe("API request bodies", () => {
  for (const [handler, valid] of [
    [writePool, { action: "create", pool: { ...POOL, name: "new" } }],
    [writePool, { action: "update", pool: POOL }],
    [writePool, { action: "delete", name: "web" }],
    [changeDrain, { target: "node", id: "m1", drain: true }],
    [forgetNodes, { nodes: ["n9"] }],
    [deleteAgents, { agents: ["10.0.0.9"] }],
  ] as const) {
    it(`accepts ${JSON.stringify(valid)} and rejects its invalid variants without effect`, async () => {
      const { state, effects } = setUp();
      const before = effects();
      for (const body of invalidVariants(valid)) {
        expect(await rejectionOf(handler(state, body)), JSON.stringify(body)).to.include({ code: "invalid" });
      }
      expect(effects()).to.deep.equal(before);
      await handler(state, valid);
    });

    it(`ignores and reports extra fields in ${JSON.stringify(valid)}`, async () => {
      const expected = await handler(setUp().state, valid);
      for (const key of ["comment", "note", "source", "reason", "__proto__", "constructor", "toString"]) {
        const body = { ...valid, [key]: { dryRun: true } };
        expect(await handler(setUp().state, body), key).to.deep.equal(expected);
        expect(listIgnoredFields(body)).to.deep.equal([key]);
      }
    });
  }

  for (const [body, message] of [
    [{ action: "delete", name: "web", dry_run: true }, "dry_run: unknown field (did you mean dryRun?)"],
    [{ action: "delete", name: "web", dryRun: "true" }, "dryRun: expected a boolean, got a string"],
    [{ action: "delete", name: "web", dryRun: 1 }, "dryRun: expected a boolean, got a number"],
    [{ action: "delete", name: "web", dryRun: false, dryrun: true }, "dryrun: unknown field (did you mean dryRun?)"],
    [{ action: "update", pool: POOL, froce: true }, "froce: unknown field (did you mean force?)"],
    [{ action: "update", pol: POOL }, "pol: unknown field (did you mean pool?)"],
    [{ action: "update", document: POOL }, "pool: is missing"],
    [{ action: "remove" }, 'action: expected "create" or "update" or "delete"'],
    [{}, "action: is missing"],
    [[], "expected an object, got an array"],
  ] as const) {
    it(`reports ${message}`, async () => {
      expect(await rejectionOf(writePool(setUp().state, body))).to.include({ status: 400, reason: message });
    });
  }

  it("accepts one body format for all pool actions, and unset flags of other types", async () => {
    for (const dryRun of [null, 0, "", "false"]) {
      const [{ state }, body] = [setUp(), { name: "web", pool: POOL, dryRun, force: "yes" }];
      expect(await writePool(state, { ...body, action: "update" })).to.include({ did: "updated" });
      expect(await writePool(state, { ...body, action: "delete" })).to.include({ did: "deleted" });
    }
  });

  it("applies the same rules to nested objects", () => {
    const flow = { protocol: "tcp", destination: "192.0.2.1", destinationPort: 80 };
    const body = { flow: { ...flow, label: "x" } };
    expect(validateBody(captureRequest, body, "capture", "").flow).to.deep.equal(flow);
    expect(listIgnoredFields(body)).to.deep.equal(["flow.label"]);
    const misspelled = { flow: { ...flow, source_port: 1 } };
    expect(() => validateBody(captureRequest, misspelled, "capture", "")).to.throw("flow.source_port: unknown field");
  });

  it("keeps a pool if its new document is too large", async () => {
    const { state, effects } = setUp();
    const before = effects();
    // Within the limit in characters, but too large in bytes.
    const pool = { ...POOL, note: "é".repeat(20_000) };
    expect(await rejectionOf(writePool(state, { action: "update", pool }))).to.include({ code: "invalid" });
    expect(effects()).to.deep.equal(before);
  });

  it("deletes a pool only if dryRun is not true", async () => {
    const { state } = setUp();
    expect(await writePool(state, { action: "delete", name: "web", dryRun: true })).to.include({ did: "nothing" });
    expect(await writePool(state, { action: "delete", name: "web", dryRun: false })).to.include({ did: "deleted" });
  });
});
