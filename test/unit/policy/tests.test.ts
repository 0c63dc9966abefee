import { expect } from "chai";
import { parsePrefix } from "../../../lib/address.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import { parsePolicy } from "../../../policy/document.ts";
import { runTests, type TestTopology } from "../../../policy/tests.ts";
import { fakeClock } from "../../support/fake-clock.ts";

const TOPOLOGY: TestTopology = {
  networks: [
    { name: "dcos", prefix: parsePrefix("9.0.0.0/8") },
    { name: "dcos", prefix: parsePrefix("fd01:b::/64") },
    { name: "red", prefix: parsePrefix("10.1.0.0/16") },
  ],
  nodeAddresses: { client: ["44.128.0.1"], server: ["192.168.7.1"] },
  dns: ["198.51.100.1"],
};
const WEB = { framework: "shop", name: "web" };
const DB = { name: "db", tasks: { framework: "shop", name: "db" }, ingress: [{ from: [WEB], ports: ["tcp/5432"] }] };
const allowed = (from: unknown, port = "tcp/5432") => ({ from, port, expect: "allowed" });
const refused = (from: unknown, port = "tcp/5432") => ({ from, port, expect: "refused" });

/** Returns the failure of each test, or `ok`. */
async function run(...documents: object[]): Promise<string[]> {
  const results = await runSliced(runTests(documents.map(parsePolicy), TOPOLOGY), fakeClock());
  return results.map(({ failure }) => failure ?? "ok");
}

describe("the tests in policies", () => {
  it("run without tasks, and name the deciding rule", async () => {
    const tests = [allowed(WEB), refused(WEB, "tcp/22"), refused("nodes"), refused("192.0.2.1"), refused(WEB)];
    const results = await run({ ...DB, tests });
    expect(results.slice(0, 4)).to.deep.equal(["ok", "ok", "ok", "ok"]);
    expect(results[4]).to.include("is allowed: ingress rule 1 of policy db matches");
  });

  it("can name services", async () => {
    const tests = [allowed({ service: "web.shop" }), refused({ service: "web.blog" }), refused({ service: "*.shop" })];
    const results = await run({ ...DB, tasks: { service: "db" }, ingress: [{ from: { service: "*.shop" } }], tests });
    expect(results.slice(0, 2)).to.deep.equal(["ok", "ok"]);
    expect(results[2]).to.include('from a task { service: "*.shop" } to a task { service: db } is allowed');
  });

  it("must hold for every listed value, on both ends", async () => {
    const [fromList] = await run({ ...DB, tests: [allowed({ framework: "shop", name: ["web", "blog"] })] });
    expect(fromList).to.include("name: blog");
    const cache = { name: "cache", tasks: { name: "cache" }, ingress: [{}] };
    const [toList] = await run({ ...DB, tasks: { name: ["db", "cache"] }, tests: [refused({ name: "x" })] }, cache);
    expect(toList).to.include("policy cache");
  });

  it("fail if no policy applies to the connection", async () => {
    const results = await run({ ...DB, tests: [{ to: WEB, port: "tcp/80", expect: "allowed" }] });
    expect(results[0]).to.include("the test checks nothing");
  });

  it("fail instead of skipping combinations if there are too many", async () => {
    const values = Array.from({ length: 9 }, (_, index) => `v${index}`);
    const [result] = await run({ ...DB, tests: [refused({ name: values, framework: values })] });
    expect(result).to.include("too many combinations");
  });

  it("include the client's egress", async () => {
    const [result] = await run({ ...DB, tests: [allowed(WEB)] }, { name: "lock", tasks: {}, egress: [] });
    expect(result).to.include("no egress rule of policy lock matches");
  });

  it("notice that a prefix covers a part of an overlay, in either family", async () => {
    const from = (addresses: string) => ({ ...DB, ingress: [{ from: [{ addresses }] }] });
    expect((await run({ ...from("9.7.0.0/24"), tests: [refused(WEB)] }))[0]).to.include("at 9.7.0.0");
    expect((await run({ ...from("::/0"), tests: [refused(WEB)] }))[0]).to.include("at fd01:b::");
    expect(await run({ ...from("9.7.0.0/24"), tests: [refused({ network: "red" })] })).to.deep.equal(["ok"]);
    expect(await run({ ...from("0.0.0.0/0"), tests: [allowed(WEB), allowed("nodes")] })).to.deep.equal(["ok", "ok"]);
    expect((await run({ ...from("9.0.0.0/9"), tests: [allowed({ network: "dcos" })] }))[0]).to.include("at 9.128.0.0");
  });

  it("match a port name by name or by its whole protocol", async () => {
    const ingress = [{ ports: ["tcp/sql", "udp"] }];
    const tests = [allowed(WEB, "tcp/sql"), refused(WEB, "tcp/admin"), allowed(WEB, "udp/dns"), refused(WEB, "icmp")];
    expect(await run({ ...DB, ingress, tests })).to.deep.equal(["ok", "ok", "ok", "ok"]);
  });

  it("treat audit policies as enforced only in the tests of audit policies", async () => {
    const open = { ...DB, name: "open", mode: "audit", ingress: [{}], tests: [allowed("nodes")] };
    expect(await run({ ...DB, tests: [refused("nodes")] }, open)).to.deep.equal(["ok", "ok"]);
    expect(await run({ ...DB, mode: "audit", tests: [refused("nodes")] })).to.deep.equal(["ok"]);
  });
});
