import { expect } from "chai";
import { buildAssignment } from "../../../../cluster/allocation/assignment.ts";
import { parseBackup, serializeBackup } from "../../../../cluster/allocation/backup.ts";
import { changeNetwork } from "../../../../cluster/allocation/desired-network.ts";
import { assignmentFromBody, networkFromBody, toAssignmentBody } from "../../../../cluster/allocation/fact-body.ts";
import { type OverlayNetwork, parseOverlayNetworkText } from "../../../../cluster/allocation/network.ts";
import { findOverlayAssignment } from "../../../../cluster/allocation/overlay-entries.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft } from "../../../../cluster/allocation/registry.ts";
import { serializeNetwork } from "../../../../cluster/allocation/stored.ts";
import { decodeFact, encodeFact } from "../../../../facts/codec.ts";
import type { AssignmentBody, AssignmentFact } from "../../../../facts/fact.ts";
import { parseDcosNodes } from "../../../support/cluster/dcos-nodes.ts";
import { network, node, refusalOf } from "./fixture.ts";

const OVERLAYS = [
  { name: "dcos", subnet: "9.0.0.0/8", prefix: 24 },
  { name: "off", subnet: "10.1.0.0/20", prefix: 24, closed: true, enabled: false },
  { name: "shop_back", subnet: "10.2.0.0/23", prefix: 24, subnet6: "fd02::/64", prefix6: 80, internal: true },
  { name: "shop_front", subnet: "10.3.0.0/20", prefix: 24, project: "shop" },
];

function transmit(body: unknown): AssignmentBody {
  const { node: key } = body as AssignmentBody;
  const fact = { kind: "assignment", owner: key, key, version: 1, observedAt: 1, body } as AssignmentFact;
  return (decodeFact(encodeFact(fact)) as AssignmentFact).body;
}

function publish(overlayNetwork: OverlayNetwork, nodes: number, idLength = 1) {
  const draft = createDraft(buildRegistry(overlayNetwork, []));
  for (let n = 1; n <= nodes; n++) register(draft, node(`${n}`.padEnd(idLength, "x"), `192.0.2.${n}`), () => undefined);
  const records = [...draft.records.values()];
  const bodies = records.map((record) => {
    const assignment = buildAssignment(record.id, record, draft.refusals.get(record.id) ?? [], overlayNetwork, 7);
    return transmit(toAssignmentBody(assignment, overlayNetwork, { vni: 1024, port: 64_000 }));
  });
  return { records, bodies };
}

function manyOverlays(count: number, nameLength: number) {
  return Array.from({ length: count }, (_, index) => ({
    name: `${index}`.padEnd(nameLength, "n"),
    subnet: `10.255.${index}.0/24`,
    prefix: 25,
    internal: true,
    project: "a-project-name",
  }));
}

describe("closed overlays", () => {
  const mixed = network({ overlays: OVERLAYS });

  it("reach every node, but not in the list that older releases read", () => {
    const { records, bodies } = publish(mixed, 2);
    for (const [index, body] of bodies.entries()) {
      expect(body.overlays.map(({ name }) => name)).to.deep.equal(["dcos"]);
      expect(networkFromBody(body)?.network).to.deep.equal(mixed);
      expect(assignmentFromBody(body).subnets).to.deep.equal(records[index]?.subnets);
    }
    expect(bodies[1]?.closed?.overlays).to.deep.equal([
      { name: "off", v4: "10.1.0.0/20 24", disabled: true },
      { name: "shop_back", v4: "10.2.0.0/23 24 1", v6: "fd02::/64 80 1", internal: true },
      { name: "shop_front", v4: "10.3.0.0/20 24 1", project: "shop" },
    ]);
    expect(publish(network(), 1).bodies[0]).not.to.have.property("closed");
  });

  it("report an exhausted range", () => {
    const entry = findOverlayAssignment(publish(mixed, 3).bodies[2], "shop_back");
    expect(entry).to.include({ closed: true, dockerBridge: false }).and.not.to.have.any.keys("subnet", "subnet6");
    expect(entry?.refusal).to.include("all 2 subnets of 10.2.0.0/23 are allocated");
    expect(entry?.refusal).to.include("--subnet 10.2.0.0/22");
  });

  it("keep their keys in backups and nodes files", () => {
    const backup = serializeBackup({ epoch: 1, network: mixed, records: publish(mixed, 2).records });
    expect(parseBackup(Buffer.from(backup), "backup").network).to.deep.equal(mixed);
    const file = JSON.stringify({ overlays: OVERLAYS, nodes: [{ name: "a", address: "192.0.2.1" }] });
    const [open, back, front] = parseDcosNodes(file).overlays;
    expect(open).not.to.have.property("closed");
    expect(back).to.include({ closed: true, internal: true });
    expect(front).to.include({ closed: true, project: "shop" });
  });

  it("reject contradictory keys", () => {
    const parse = (keys: object) => () => network({ overlays: [{ ...OVERLAYS[0], ...keys }] });
    expect(parse({ closed: true, isolated: true })).to.throw("overlays[0].isolated: cannot be combined");
    expect(parse({ closed: false, internal: true })).to.throw("overlays[0].internal: requires a closed network");
    expect(parse({ project: "My Shop" })).to.throw("overlays[0].project: must be");
  });

  it("are validated in a received fact", () => {
    const [body] = publish(mixed, 1).bodies;
    const receive = (overlay: object) => transmit({ ...body, closed: { ...body?.closed, overlays: [overlay] } });
    for (const v4 of ["10.1.0.0/20", "fd02::/64 24 1", "10.1.0.0/20 33 1", "10.1.0.0/20 24 -1"])
      expect(() => receive({ name: "x", v4 }), v4).to.throw("closed.overlays[0].v4");
    expect(() => receive({ name: "dcos" })).to.throw("names an overlay twice");
    expect(findOverlayAssignment(receive({ name: "x", v4: "10.1.0.0/20 24 16" }), "x")).not.to.have.property("subnet");
  });

  it("are limited to 256", () => {
    const full = changeNetwork(network({ overlays: manyOverlays(256, 16) }), { overlays: new Map() });
    const more = new Map([["more", { subnet: "10.1.0.0/20", prefix: 24 }]]);
    expect(refusalOf(() => changeNetwork(full, { overlays: more })).message).to.include("at most 256 networks");
  });

  it("are accepted only while every assignment fits in a fact, even if all ranges are exhausted", () => {
    const parse = (count: number) =>
      parseOverlayNetworkText(JSON.stringify(serializeNetwork(network({ overlays: manyOverlays(count, 63) }))), "file");
    expect(refusalOf(() => parse(190))).to.include({ code: "exhausted" });
    const { bodies } = publish(parse(175), 3, 128);
    expect(bodies.map((body) => assignmentFromBody(body).subnets.size)).to.deep.equal([175, 175, 0]);
  });
});
