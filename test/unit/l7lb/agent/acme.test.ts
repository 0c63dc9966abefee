import { expect } from "chai";
import type { Config } from "../../../../agent/config/config.ts";
import { SCHEMA } from "../../../../cli/features.ts";
import { RpcDispatcher } from "../../../../cluster/rpc/dispatcher.ts";
import { RunningAcme } from "../../../../l7lb/agent/acme.ts";
import { systemClock } from "../../../../lib/clock.ts";
import { NetError } from "../../../../lib/error.ts";
import type { Log } from "../../../../lib/log.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { memoryDefinition } from "../../../support/cluster/definition.ts";
import { certificateFact } from "../../../support/cluster/facts.ts";
import { localFacts, sourceOf } from "../../../support/l7lb/source.ts";

const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {} };
const DEFAULTS = Object.fromEntries(Object.entries(SCHEMA).map(([key, { fallback }]) => [key, fallback])) as Config;

describe("certificate transfer between nodes", () => {
  let acme: RunningAcme;
  let facts: ReturnType<typeof localFacts>;
  let rpc: RpcDispatcher;
  const request = (caller: string, name: unknown) =>
    rpc.dispatch("certificate.fetch", { name, node: "a" }, caller).catch((error: unknown) => {
      expect(error).to.be.instanceOf(NetError);
    });
  const serve = (node: string, name: string) => facts.view.apply([{ type: "put", fact: certificateFact(node, name) }]);

  beforeEach(() => {
    const files = new FakeDisk().files();
    facts = localFacts("self", SILENT);
    rpc = new RpcDispatcher("self");
    const config = { ...DEFAULTS, l7_acme: "https://127.0.0.1/directory" };
    acme = new RunningAcme({
      clock: systemClock,
      config,
      files,
      log: SILENT,
      source: { ...sourceOf(facts, []), rpc, definition: memoryDefinition("self") },
      isCovered: () => false,
    });
    for (const name of ["a.example", "b.example", "account"])
      files.replace(`${acme.directory}/${name}.pem`, `key of ${name}`);
    serve("a", "a.example");
    serve("b", "b.example");
  });
  afterEach(() => acme.stop());

  it("returns a private key only to a caller that serves the hostname, whichever node the request names", async () => {
    for (const node of ["a", "b", "c"]) {
      for (const name of ["a.example", "b.example"]) {
        const expected = name === `${node}.example` ? { pem: `key of ${name}` } : undefined;
        expect(await request(node, name), `${node}: ${name}`).to.deep.equal(expected);
      }
    }
  });

  it("stops returning the key when the node withdraws the hostname", async () => {
    facts.view.apply([{ type: "remove", owner: "a", name: "certificate/a.example" }]);
    expect(await request("a", "a.example")).to.equal(undefined);
  });

  it("rejects invalid hostnames and field types", async () => {
    for (const name of ["account", "/b.example"]) {
      serve("a", name);
      expect(await request("a", name), name).to.equal(undefined);
    }
    expect(await request("a", ["a.example"])).to.equal(undefined);
  });
});
