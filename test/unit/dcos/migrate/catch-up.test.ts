import { expect } from "chai";
import { CatchUp } from "../../../../dcos/migrate/catch-up.ts";
import { type DnsSnapshot, parseRecords } from "../../../../dcos/migrate/dns-snapshot.ts";

const POLL_MS = 200;

/** Returns a server's state with the first `tasks` task names and the first `vips` virtual IPs. */
function createState(tasks: number, vips: number): DnsSnapshot {
  const entries = Array.from({ length: tasks }, (_, index) => ({
    host: "9.0.1.2",
    name: `app${index}.marathon.autoip.dcos.thisdcos.directory`,
    rtype: "A",
  }));
  return {
    records: parseRecords(entries),
    vips: Array.from({ length: vips }, (_, index) => `app${index}.marathon.l4lb.thisdcos.directory:80`),
  };
}

/** Returns the time of the first poll at which a server has caught up with 20 tasks and 8 virtual IPs. */
function measure(stateAt: (ms: number) => DnsSnapshot): number {
  const catchUp = new CatchUp();
  let ms = 0;
  while (!catchUp.isComplete(createState(20, 8), stateAt(ms), ms)) ms += POLL_MS;
  return ms;
}

describe("the wait for the next DNS server's names", () => {
  const startsAt = (startMs: number, tasks: number, vips: number) => (ms: number) =>
    ms < startMs ? createState(0, 0) : createState(tasks, vips);

  it("ends as soon as the server has all virtual IPs and nearly all task names", () => {
    expect(measure(startsAt(5000, 18, 8))).to.equal(5000);
  });

  it("ends a few seconds later if a virtual IP or several tasks have ended", () => {
    expect(measure(startsAt(5000, 20, 7))).to.equal(8800);
    expect(measure(startsAt(5000, 17, 8))).to.equal(9600);
  });

  it("does not wait for names that the DC/OS daemon never serves", () => {
    const toState = (entries: readonly (readonly [name: string, host: string])[]): DnsSnapshot => ({
      records: parseRecords(
        entries.map(([name, host]) => ({
          name: `${name}.dcos.thisdcos.directory`,
          host,
          rtype: host.includes(":") ? "SRV" : "A",
        })),
      ),
      vips: [],
    });
    const shared = [["web.marathon.autoip", "9.0.2.2"]] as const;
    const agent = toState([
      ...shared,
      ["_http._web._tcp.marathon.autoip", "web-14zg4-s1.marathon.autoip.dcos.thisdcos.directory:80"],
      ["web-14zg4-s1.marathon.autoip", "9.0.2.2"],
      ["host1.node", "10.0.0.1"],
    ]);
    expect(agent.records.size).to.equal(4);
    expect(new CatchUp().isComplete(agent, toState(shared), 0)).to.equal(true);
    expect(new CatchUp().isComplete(agent, toState([]), 0)).to.equal(false);
  });

  it("continues while names are arriving", () => {
    expect(measure((ms) => createState(20, Math.floor(ms / 3000)))).to.equal(24_000);
  });

  it("lasts until the limit if the server has no names", () => {
    expect(measure(() => createState(0, 0))).to.equal(30_000);
  });
});
