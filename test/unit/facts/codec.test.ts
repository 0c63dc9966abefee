import { expect } from "chai";
import * as fc from "fast-check";
import { decodeFact, encodeFact } from "../../../facts/codec.ts";
import type { Fact } from "../../../facts/fact.ts";
import { LIMIT } from "../../../facts/limit.ts";
import { NetError } from "../../../lib/error.ts";
import { sampleContainer } from "../../support/cluster/endpoints.ts";
import {
  assignmentFact,
  certificateFact,
  nodeFact,
  sampleTask,
  statusFact,
  taskFact,
  taskOf,
  vipFact,
  workloadFact,
} from "../../support/cluster/facts.ts";
import { addedLease, attachmentFact } from "../../support/cluster/inventory.ts";

const SAMPLES: readonly Fact[] = [
  nodeFact("node-a", { agents: ["S0"], masterSince: 12, overlayEpoch: 3 }),
  assignmentFact("master-1", "node-a", 3),
  statusFact("node-a", "dcos"),
  taskFact("node-a", sampleTask()),
  taskFact(
    "node-a",
    sampleTask({
      discovery: {
        name: "api",
        visibility: "cluster",
        ports: [{ protocol: "udp", number: 53, scope: "host", name: "dns", network: "dcos" }],
      },
      addresses: [{ address: "fd01:b::2" }, { address: "9.0.1.6" }],
      ports: [
        {
          protocol: "tcp",
          host: 31_000,
          container: 80,
          vips: ["/a:80", "/b:81"],
          balance: { scheduler: "rr", affinity: "300", weight: "2" },
        },
      ],
      agentPorts: [31_000],
    }),
  ),
  workloadFact("node-a", {
    tasks: [sampleTask({ id: "0123456789ab.0", framework: { id: "file.node-a.podman", name: "podman" } })],
    container: sampleContainer("cni.0123456789ab", { overlay: "dcos", addresses: ["9.0.1.6"], aliases: ["db"] }),
    leases: {
      "cni.0123456789ab": addedLease({
        addresses: ["fd01:b::6"],
        hostPorts: [{ addresses: ["fd01:b::6"], ranges: [{ protocol: "tcp", host: 8090, container: 80, count: 2 }] }],
      }),
    },
  }),
  attachmentFact("node-a", "job", "9.0.1.7"),
  vipFact("node-a", "app.marathon", "11.171.172.79"),
  vipFact("node-a", "api.hello-world.marathon", "fd01:c::1"),
  certificateFact("node-b", "shop.example"),
];

const bytesOf = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));
const jsonOf = (fact: Fact): Record<string, unknown> => JSON.parse(new TextDecoder().decode(encodeFact(fact)));

/** Returns the decoding error message, or undefined if the fact is valid. */
function refusal(bytes: Uint8Array): string | undefined {
  try {
    decodeFact(bytes);
    return undefined;
  } catch (error) {
    if (!(error instanceof NetError)) throw error;
    expect(error.code).to.equal("invalid");
    return error.message;
  }
}

/** Returns the sample task fact with one field replaced. */
function withField(path: readonly string[], value: unknown): Uint8Array {
  const fact = jsonOf(taskFact("node-a", sampleTask()));
  let current: Record<string, unknown> = fact;
  for (const name of path.slice(0, -1)) current = current[name] as Record<string, unknown>;
  current[path.at(-1) ?? ""] = value;
  return bytesOf(fact);
}

/** Lists every position in a value, including the root. */
function listPaths(value: unknown, path: readonly string[] = []): (readonly string[])[] {
  if (typeof value !== "object" || value === null) return [path];
  return [path, ...Object.entries(value).flatMap(([name, inner]) => listPaths(inner, [...path, name]))];
}

/** The object with its keys in reverse order, at every level. */
function reversed(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(reversed);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(
    Object.entries(value)
      .reverse()
      .map(([key, inner]) => [key, reversed(inner)]),
  );
}

describe("encodeFact and decodeFact", () => {
  for (const [index, fact] of SAMPLES.entries()) {
    it(`round-trip the ${fact.kind} fact of sample ${index}`, () => {
      expect(decodeFact(encodeFact(fact))).to.deep.equal(fact);
    });

    it(`encode the ${fact.kind} fact of sample ${index} independently of key order`, () => {
      expect(encodeFact(reversed(fact) as Fact)).to.deep.equal(encodeFact(fact));
      expect(encodeFact(decodeFact(bytesOf(reversed(fact))))).to.deep.equal(encodeFact(fact));
    });
  }

  it("canonicalize addresses and sort sets", () => {
    const loose = sampleTask({
      addresses: [{ address: "FD01:B:0::2" }],
      ports: [{ protocol: "tcp", container: 80, vips: ["/b:1", "/a:1", "/b:1"] }],
    });
    const body = taskOf(decodeFact(encodeFact(taskFact("node-a", loose))));
    expect(body).to.deep.include({ addresses: [{ address: "fd01:b::2" }] });
    expect(body).to.have.nested.property("ports[0].vips").that.deep.equals(["/a:1", "/b:1"]);
  });

  it("ignore fields of a newer version", () => {
    const fact = taskFact("node-a", sampleTask());
    expect(decodeFact(bytesOf({ ...fact, colour: "red", body: { ...fact.body, shape: "round" } }))).to.deep.equal(fact);
  });

  it("both reject an oversized workload", () => {
    const vips = Array.from({ length: LIMIT.vips }, (_, index) => `/${"x".repeat(950)}${index}:80`);
    const fact = taskFact("node-a", sampleTask({ ports: [{ protocol: "tcp", container: 80, vips }] }));
    expect(() => encodeFact(fact)).to.throw(NetError, /more than 59000/);
    expect(refusal(bytesOf(fact))).to.match(/more than 59000/);
  });

  it("both reject an oversized fact of another kind", () => {
    const agents = Array.from({ length: 40 }, (_, index) => `${"x".repeat(900)}${index}`);
    const fact = nodeFact("node-a", { agents });
    expect(() => encodeFact(fact)).to.throw(NetError, /more than 32768/);
    expect(refusal(bytesOf(fact))).to.match(/more than 32768/);
  });

  const TASK = ["body", "tasks", "0"];
  const REFUSED: readonly (readonly [string, readonly string[], unknown, RegExp])[] = [
    ["an unknown kind", ["kind"], "pod", /kind: expected one of node, assignment, status, workload, vip, certificate/],
    ["an inherited property as kind", ["kind"], "constructor", /kind: expected one of/],
    ["an owner with a slash", ["owner"], "a/b", /owner: is "a\/b"; expected a node id/],
    ["a version of 0", ["version"], 0, /version: expected an integer from 1 to/],
    ["a version beyond what numbers count exactly", ["version"], 2 ** 53, /version: expected an integer from/],
    ["a fractional time", ["observedAt"], 1.5, /observedAt: expected an integer from/],
    ["a missing task name", [...TASK, "name"], undefined, /body.tasks\[0\].name: is missing/],
    ["an empty task id", [...TASK, "id"], "", /body.tasks\[0\].id: is empty/],
    ["a name with a line break", [...TASK, "name"], "a\nb", /body.tasks\[0\].name: contains a control character/],
    ["half a surrogate pair", [...TASK, "name"], "\ud800", /body.tasks\[0\].name: is not valid Unicode/],
    [
      "an address that isn't one",
      [...TASK, "agent", "addresses"],
      ["10.0.0"],
      /addresses\[0\]: expected an IP address/,
    ],
    [
      "an address list that isn't one",
      [...TASK, "addresses"],
      { length: 1 },
      /addresses: expected a list, got an object/,
    ],
    ["port 0", [...TASK, "agentPorts"], [0], /agentPorts\[0\]: expected an integer from 1 to 65535/],
    ["a port without numbers", [...TASK, "ports"], [{ protocol: "tcp", vips: [] }], /ports\[0\]: has neither/],
    ["an unknown protocol", [...TASK, "ports", "0", "protocol"], "icmp", /ports\[0\].protocol: expected one of tcp/],
    ["a record without a task or an ID", ["body", "tasks"], [], /needs a container ID, the key of a task, or one task/],
    ["a container ID with a slash", ["body", "containerId"], "a/b", /containerId: .*expected a container ID/],
    ["a leased address that isn't one", ["body", "leased"], ["ten"], /leased\[0\]: expected an IP address/],
    ["a key of another task", ["key"], "F-0000/app.2", /key: is "F-0000\/app.2", but the content belongs to/],
  ];
  for (const [title, path, value, expected] of REFUSED) {
    it(`reject ${title}`, () => {
      expect(refusal(withField(path, value))).to.match(expected);
    });
  }

  it("reject a mismatched node key and a duplicate overlay", () => {
    expect(refusal(bytesOf({ ...nodeFact("node-a"), key: "node-b" }))).to.match(/key: is "node-b"/);
    const fact = assignmentFact("master-1", "node-a", 1);
    const twice = { ...fact, body: { ...fact.body, overlays: [...fact.body.overlays, ...fact.body.overlays] } };
    expect(refusal(bytesOf(twice))).to.match(/overlays: names an overlay twice/);
  });

  it("reject IDs that make a key too long for gossip", () => {
    const id = "ü".repeat(200);
    expect(() => encodeFact(taskFact("node-a", sampleTask({ id })))).to.throw(NetError, /key: is longer than 1000/);
    expect(encodeFact(taskFact("node-a", sampleTask({ id: "u".repeat(900) }))).length).to.be.greaterThan(900);
  });

  it("reject invalid UTF-8 JSON", () => {
    expect(refusal(new Uint8Array())).to.match(/not valid UTF-8 JSON/);
    expect(refusal(new Uint8Array([0x22, 0xff, 0x22]))).to.match(/not valid UTF-8 JSON/);
    expect(refusal(bytesOf(null))).to.match(/kind: expected one of/);
  });

  it("accept or cleanly reject any value in any field", async () => {
    const samples = SAMPLES.map((fact) => ({
      fact,
      places: listPaths(jsonOf(fact)).filter((path) => path.length > 0),
    }));
    const change = fc
      .constantFrom(...samples)
      .chain(({ fact, places }) => fc.record({ fact: fc.constant(fact), path: fc.constantFrom(...places) }));
    await fc.assert(
      fc.property(change, fc.jsonValue(), ({ fact, path }, value) => {
        const changed = jsonOf(fact);
        let current = changed;
        for (const name of path.slice(0, -1)) current = current[name] as Record<string, unknown>;
        current[path.at(-1) ?? ""] = value;
        if (refusal(bytesOf(changed)) !== undefined) return;
        const taken = decodeFact(bytesOf(changed));
        expect(decodeFact(encodeFact(taken))).to.deep.equal(taken);
      }),
      { numRuns: 500 },
    );
  });

  it("accept or cleanly reject corrupted bytes", async () => {
    const position = fc.record({ sample: fc.constantFrom(...SAMPLES), at: fc.nat(), bit: fc.nat(7) });
    await fc.assert(
      fc.property(position, ({ sample, at, bit }) => {
        const bytes = encodeFact(sample);
        const index = at % bytes.length;
        bytes[index] = (bytes[index] ?? 0) ^ (1 << bit);
        if (refusal(bytes) === undefined) encodeFact(decodeFact(bytes));
      }),
      { numRuns: 500 },
    );
  });

  it("share common values between a node's tasks", () => {
    const [first, second, other] = [
      taskFact("node-a", sampleTask({ id: "one" })),
      taskFact("node-a", sampleTask({ id: "two" })),
      taskFact("node-b", sampleTask({ id: "three", agent: { id: "S1", addresses: ["10.0.0.2"] } })),
    ].map((fact) => taskOf(decodeFact(encodeFact(fact))));
    expect(second?.agent).to.equal(first?.agent);
    expect(second?.framework).to.equal(first?.framework);
    expect(other?.agent).to.deep.equal({ id: "S1", addresses: ["10.0.0.2"] });
    expect(first?.agent).to.deep.equal(sampleTask().agent);
  });
});
