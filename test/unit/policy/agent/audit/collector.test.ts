import { expect } from "chai";
import { LocalFacts } from "../../../../../cluster/view/local-facts.ts";
import type { Task } from "../../../../../inventory/task.ts";
import type { NftTimedElement } from "../../../../../kernel/nft/elements.ts";
import { ipBytes, parseIp } from "../../../../../lib/address.ts";
import { createJsonLog } from "../../../../../lib/log.ts";
import { DenialCollector } from "../../../../../policy/agent/audit/collector.ts";
import { formatDeniedPort, formatParty } from "../../../../../policy/denials/denial.ts";
import { DenialLog, RETENTION_MS } from "../../../../../policy/denials/log.ts";
import { PartyResolver } from "../../../../../policy/denials/parties.ts";
import { parsePolicy } from "../../../../../policy/document.ts";
import { SubjectIndex } from "../../../../../policy/subject-index.ts";
import { DENIAL_SET_SIZE, DENIAL_TIMEOUT_MS } from "../../../../../policy/table/denial-sets.ts";
import { overlaysFact, publishTask, sampleTask, withdrawTask } from "../../../../support/cluster/facts.ts";
import { fakeClock } from "../../../../support/fake-clock.ts";

const [WEB, DB, NODE] = ["9.0.1.2", "9.0.1.3", "10.0.0.1"];
const POLICIES = [parsePolicy({ name: "closed", tasks: {}, ingress: [], egress: [] })];

function task(name: string, address: string, rest: Partial<Task> = {}): Task {
  return sampleTask({ id: name, name, addresses: [{ address }], ...rest });
}

function start() {
  const clock = fakeClock();
  const facts = new LocalFacts({ id: "a", clock, log: createJsonLog("test", "warn", () => new Date(), expect.fail) });
  facts.view.apply([{ type: "put", fact: overlaysFact("a") }]);
  const index = new SubjectIndex({ view: facts.view, clock });
  const parties = new PartyResolver({
    index,
    nodeAt: (address) => (address === NODE ? { node: "a", name: "one" } : undefined),
    isOverlayAddress: (address) => address.startsWith("9."),
  });
  index.subscribe((delta) => parties.remember(delta, clock.now()));
  for (const each of [
    task("web", WEB),
    task("db", DB, { ports: [{ protocol: "tcp", container: 5432, host: 31_000, vips: [] }] }),
  ])
    publishTask(facts.publisher, each);
  const kernel = new Map<string, { packets: number; at: number }>();
  const log = new DenialLog();
  const readSet = async (name: string): Promise<NftTimedElement[]> =>
    name === "refused_egress4"
      ? [...kernel].map(([key, { packets, at }]) => ({
          key,
          packets,
          bytes: 0,
          expiresMs: at + DENIAL_TIMEOUT_MS - clock.now(),
        }))
      : [];
  const createCollector = (restoredUntil: number) =>
    new DenialCollector({ log, restoredUntil, readSet, parties, recentPolicies: () => [[], POLICIES], clock });
  const send = (client: string, server: string, port: number, packets = 1): void => {
    const key = `${[client, server].map((ip) => ipBytes(parseIp(ip)).toHex()).join("")}06000000${port.toString(16).padStart(4, "0")}0000`;
    kernel.set(key, { packets: (kernel.get(key)?.packets ?? 0) + packets, at: clock.now() });
  };
  const rows = () =>
    log
      .list()
      .map(
        (each) => `${formatParty(each.client)} > ${formatParty(each.server)} ${formatDeniedPort(each)} ${each.count}`,
      );
  return { clock, facts, kernel, log, collector: createCollector(0), createCollector, send, rows };
}

describe("the denial collector", () => {
  it("counts each packet once, with its time and the policy that was in effect", async () => {
    const { clock, collector, send, log } = start();
    send(WEB, DB, 80, 2);
    await collector.collect();
    await clock.advance(1000);
    send(WEB, DB, 80);
    const lastSeen = clock.now();
    await clock.advance(9000);
    await Promise.all([collector.collect(), collector.collect()]);
    await collector.collect();
    expect(log.list()[0]).to.deep.include({ count: 3, lastSeen, policies: ["closed"] });
    expect(collector.observe().totals.refused).to.deep.equal({ ingress: 0, egress: 3 });
  });

  it("continues after the kernel's counter has restarted", async () => {
    const { collector, send, kernel, rows } = start();
    send(WEB, DB, 80, 5);
    await collector.collect();
    kernel.clear();
    send(WEB, DB, 80, 2);
    await collector.collect();
    expect(rows()).to.deep.equal(["web.marathon > db.marathon tcp/80 7"]);
  });

  it("does not count old packets again after a restart", async () => {
    const { clock, collector, createCollector, send, rows } = start();
    send(WEB, DB, 80, 5);
    send(WEB, DB, 81, 5);
    await clock.advance(1000);
    await collector.collect();
    await clock.advance(1000);
    send(WEB, DB, 81, 2);
    await createCollector(collector.collectedAt).collect();
    expect(rows()).to.deep.equal(["web.marathon > db.marathon tcp/81 7", "web.marathon > db.marathon tcp/80 5"]);
  });

  it("names a task that has ended, even if another task now has its address", async () => {
    const { clock, collector, send, facts, rows } = start();
    send(WEB, DB, 80);
    await clock.advance(1000);
    withdrawTask(facts.publisher, task("web", WEB));
    publishTask(facts.publisher, task("job", WEB));
    await clock.advance(1000);
    send(WEB, DB, 81);
    await collector.collect();
    expect(rows()).to.deep.equal(["job.marathon > db.marathon tcp/81 1", "web.marathon > db.marathon tcp/80 1"]);
  });

  it("distinguishes host ports, nodes, unknown containers and external addresses", async () => {
    const { collector, send, rows } = start();
    send(WEB, NODE, 31_000);
    for (const server of [NODE, "9.0.9.9", "192.0.2.1"]) send(WEB, server, 22);
    await collector.collect();
    expect(rows().map((row) => row.split(" > ")[1])).to.have.members([
      "db.marathon tcp/5432 1",
      "node one tcp/22 1",
      "unknown 9.0.9.9 tcp/22 1",
      "192.0.2.1 tcp/22 1",
    ]);
  });

  it("notes a full kernel set, and forgets old entries", async () => {
    const { clock, collector, send, log, kernel } = start();
    for (let n = 0; n < DENIAL_SET_SIZE; n++) send(WEB, DB, n + 1);
    await collector.collect();
    expect([collector.observe().fullSets, log.overflowedAt]).to.deep.equal([1, { refused: clock.now() }]);
    kernel.clear();
    await clock.advance(RETENTION_MS + 1);
    await collector.collect();
    expect([collector.observe().fullSets, log.size, log.overflowedAt]).to.deep.equal([0, 0, {}]);
  });
});
