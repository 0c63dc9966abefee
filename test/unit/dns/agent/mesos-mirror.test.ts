import { expect } from "chai";
import { MesosMirror } from "../../../../dns/agent/mesos-mirror.ts";
import { Names } from "../../../../dns/names.ts";
import { formatRecordData } from "../../../../dns/record.ts";
import { type FakeClock, fakeClock } from "../../../support/fake-clock.ts";
import { freePort } from "../../../support/free-port.ts";
import { until } from "../../../support/wait.ts";
import { silentLog } from "../../cluster/allocation/fixture.ts";

const MASTERS = ["127.0.0.1", "127.0.0.2"];

function zoneWith(As: object, others: object = {}): object {
  return { Domain: "mesos", Records: { As: { "leader.mesos.": ["10.0.0.1"], ...As }, ...others } };
}

describe("the mirror of DC/OS's Mesos-DNS", () => {
  let bodies: (object | undefined)[];
  let servers: Bun.Server<undefined>[];
  let clock: FakeClock;
  let names: Names;
  let mirror: MesosMirror;
  let changed: string[];
  let problems: (string | undefined)[];
  let requests: number;
  let nodeCount: number;

  beforeEach(async () => {
    const port = await freePort();
    [bodies, changed, problems, requests, nodeCount, clock] = [[], [], [], 0, 3, fakeClock()];
    servers = MASTERS.map((hostname, index) => {
      const fetch = ({ url }: Request): Response => {
        requests += 1;
        const body = url.endsWith("/v1/axfr") ? bodies[index] : undefined;
        return body === undefined ? new Response("", { status: 503 }) : Response.json(body);
      };
      return Bun.serve({ hostname, port, fetch });
    });
    names = new Names({ node: "a1", publicAddresses: [], custom: [], ranges: [], forwarded: [], zones: [] });
    mirror = new MesosMirror({
      masters: () => MASTERS,
      nodeCount: () => nodeCount,
      clock,
      random: () => 0,
      log: silentLog,
      port,
      onName(name, records, domain) {
        changed.push(name);
        names.mesos(name, records, domain);
      },
      onAttempt: (problem) => void problems.push(problem),
    });
  });

  afterEach(async () => {
    mirror.stop();
    await Promise.all(servers.map((server) => server.stop(true)));
  });

  async function attemptAfter(ms: number): Promise<void> {
    const count = problems.length;
    await clock.advance(ms);
    await until(() => problems.length > count, "an attempt");
  }

  function lookUp(name: string): string[] {
    const sets = names.zones.get(`${name}.mesos.thisdcos.directory`)?.sets ?? [];
    return sets.flatMap(({ records }) => records.map(({ data }) => formatRecordData(data)));
  }

  it("copies valid records, and then applies only the changes", async () => {
    const As = { "web.marathon.mesos.": ["9.0.1.2", "9.0.1.3", "bad", 7], "other.example.": ["9.0.1.4"] };
    const AAAAs = { "web.marathon.mesos.": ["FD01:B::0:2"] };
    const SRVs = { "_web._tcp.marathon.mesos.": ["web-1.marathon.slave.mesos.:8080", "web.mesos.:70000"] };
    bodies = [zoneWith(As, { AAAAs, SRVs })];
    await attemptAfter(0);
    expect(lookUp("leader")).to.deep.equal(["10.0.0.1"]);
    expect(lookUp("web.marathon")).to.deep.equal(["9.0.1.2", "9.0.1.3", "fd01:b::2"]);
    expect(lookUp("_web._tcp.marathon").join()).to.match(/^1 1 8080 web-1.marathon.slave.mesos.thisdcos.directory.?$/);
    expect(names.zones.zoneOf("leader.mesos")).to.equal(undefined);
    changed = [];
    bodies = [zoneWith({ "web.marathon.mesos.": ["9.0.1.3", "9.0.1.2"] }, { AAAAs })];
    await attemptAfter(30_000);
    expect([changed, lookUp("_web._tcp.marathon")]).to.deep.equal([["_web._tcp.marathon.mesos"], []]);
  });

  it("uses another master if one has no zone yet or is down, and stays with that master", async () => {
    bodies = [{ Domain: "mesos", Records: { As: {} } }, zoneWith({ "web.mesos.": ["9.0.1.2"] })];
    await attemptAfter(0);
    bodies[0] = zoneWith({ "web.mesos.": ["9.0.1.1"] });
    await attemptAfter(30_000);
    expect(lookUp("web")).to.deep.equal(["9.0.1.2"]);
    await servers[1]?.stop(true);
    await attemptAfter(30_000);
    expect([lookUp("web"), problems]).to.deep.equal([["9.0.1.1"], [undefined, undefined, undefined]]);
  });

  it("keeps the last copy if all masters fail, and reports a lasting failure", async () => {
    bodies = [zoneWith({})];
    await attemptAfter(0);
    bodies = [["no zone"]];
    await attemptAfter(30_000);
    expect(problems.at(-1)).to.equal(undefined);
    await attemptAfter(120_000);
    expect(problems.at(-1)).to.match(/127.0.0.1:\d+: the response is not a Mesos-DNS zone; 127.0.0.2:\d+: status 503$/);
    expect(lookUp("leader")).to.deep.equal(["10.0.0.1"]);
    bodies = [zoneWith({})];
    await attemptAfter(30_000);
    expect(problems.at(-1)).to.equal(undefined);
  });

  it("polls less often in a large cluster", async () => {
    bodies = [{ ...zoneWith({}), padding: "x".repeat(1_000_000) }];
    nodeCount = 2000;
    await attemptAfter(0);
    await clock.advance(100_000);
    bodies = [zoneWith({ "late.mesos.": ["9.0.1.9"] })];
    await attemptAfter(100);
    expect([requests, lookUp("late")]).to.deep.equal([2, ["9.0.1.9"]]);
  });
});
