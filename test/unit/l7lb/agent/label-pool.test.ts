import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import type { Config } from "../../../../agent/config/config.ts";
import { tasksOfApp } from "../../../../inventory/adapters/mesos/marathon-apps.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { observeBalancer } from "../../../../l7lb/agent/findings.ts";
import { RunningLabelPool } from "../../../../l7lb/agent/label-pool.ts";
import { PortClaims } from "../../../../l7lb/listeners.ts";
import type { MarathonLogin } from "../../../../l7lb/marathon-lb/standalone-options.ts";
import { createSelfSigned } from "../../../../l7lb/tls/make.ts";
import type { CertificateStore } from "../../../../l7lb/tls/store.ts";
import { traceUrl } from "../../../../l7lb/trace.ts";
import { systemClock } from "../../../../lib/clock.ts";
import type { Log } from "../../../../lib/log.ts";
import { readConfig } from "../../../support/agent/settings.ts";
import { taskFact } from "../../../support/cluster/facts.ts";
import { marathonApp, marathonTask } from "../../../support/l7lb/marathon-apps.ts";
import { MarathonServer } from "../../../support/l7lb/marathon-server.ts";
import { localFacts, sourceOf } from "../../../support/l7lb/source.ts";
import { until } from "../../../support/wait.ts";

const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {} };
const SHOP = marathonApp([marathonTask(31_000)], { portDefinitions: [{ port: 10_001 }] });

describe("the label pool's start", () => {
  let [directory, url, marathon] = ["", "", new MarathonServer()];
  const pools: RunningLabelPool[] = [];

  beforeEach(async () => {
    directory = mkdtempSync(`${tmpdir()}/label-pool-`);
    marathon = new MarathonServer();
    marathon.apps = [SHOP];
    url = await marathon.start();
  });
  afterEach(async () => {
    await Promise.all(pools.splice(0).map((pool) => pool.stop()));
    marathon.stop();
    rmSync(directory, { recursive: true, force: true });
  });

  /** With `login`, creates the standalone load balancer. Returns after the first read has succeeded or failed. */
  async function create(settings: Partial<Config> = {}, login?: MarathonLogin, hasReadTasks = true) {
    const text = JSON.stringify({ l7: "on", l7_marathon: url, state_dir: directory, ...settings });
    const facts = localFacts("node", SILENT);
    if (login === undefined)
      facts.view.apply(tasksOfApp(SHOP).map((task) => ({ type: "put", fact: taskFact("node", task) })));
    const options = { requiresHealthResults: true, assignedPorts: undefined, ownApplication: undefined, templates: {} };
    const pool = new RunningLabelPool({
      clock: systemClock,
      config: readConfig({ text, file: "config.json", env: {} }).config,
      files: linuxFiles,
      log: SILENT,
      source: { ...sourceOf(facts, []), hasReadTasks },
      certificateStore: {
        listCovered: (_hosts: readonly string[]): string[] => [],
        list: "/list",
        revision: "",
      } as CertificateStore,
      standalone: login && { ...options, login },
      adapt: (each) => each,
      claims: new PortClaims(),
      onChange() {},
    });
    pools.push(pool);
    const problems = (): string[] => [...pool.report().problems()].map((each) => `${each.problem}; ${each.remedy}`);
    const backends = (): string[] => [...pool.report().pool().backends.keys()];
    if (hasReadTasks) await until(() => pool.canStart || problems().length > 0, "no read ended");
    pool.begin();
    return { pool, problems, backends };
  }

  it("names the label that has closed a traced hostname, and counts the problems that status omits", async () => {
    const misspelled = Object.fromEntries([..."ABCDEFG"].map((letter) => [`HAPROXY_0_AUTH_${letter}`, "x"]));
    marathon.apps = [
      { ...SHOP, labels: { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: "*.shop.example", ...misspelled } },
    ];
    const report = (await create()).pool.report();
    const trace = (host: string) => {
      const input = { pools: [report], certificates: new Map(), suggest: () => undefined };
      return traceUrl({ isTls: false, host, port: 80, path: "/" }, input).hops.at(-1)?.text;
    };
    expect(trace("www.shop.example")).to.match(/^\/shop, HAPROXY_0_AUTH_A: is not a known label; the port is disabled/);
    expect(trace("blog.example")).to.match(/^no task .* has a HAPROXY_0_VHOST label/);
    const { refused, omitted } = observeBalancer(report);
    expect([refused.length, omitted]).to.deep.equal([5, 2]);
  });

  it("waits for Marathon in the standalone load balancer, even with saved applications", async () => {
    await (await create({}, {})).pool.stop();
    marathon.authorization = "Basic bGI6c2VjcmV0";
    const { pool, problems } = await create({}, {});
    expect(pool.canStart).to.equal(false);
    expect(problems().join()).to.match(/status 401; HAProxy is not started or changed .*--auth-credentials/);
    const { backends } = await create({}, { basic: { user: "lb", password: "secret" } });
    expect(backends()).to.deep.equal(["shop_10001"]);
  });

  it("uses the saved applications in the agent, and reports the outage", async () => {
    await (await create()).pool.stop();
    marathon.authorization = "other";
    const { pool, problems, backends } = await create();
    expect([pool.canStart, backends()]).to.deep.equal([true, ["shop_10001"]]);
    expect(problems().join()).to.match(/status 401.*l7_marathon_credentials_file/);
  });

  it("needs no applications in the agent, unless HAProxy would lose a service port", async () => {
    marathon.authorization = "other";
    expect((await create()).pool.canStart).to.equal(true);
    mkdirSync(`${directory}/l7/external`, { recursive: true });
    writeFileSync(`${directory}/l7/external/haproxy.cfg`, "backend shop_10001\n  mode http\n");
    expect((await create()).pool.canStart).to.equal(false);
  });

  it("waits for the node's task sources", async () => {
    expect((await create({ l7_marathon: "" }, undefined, false)).pool.canStart).to.equal(false);
  });

  it("prefers Marathon's credentials to the Mesos credentials", async () => {
    marathon.authorization = "token=marathon";
    for (const name of ["marathon", "mesos"]) writeFileSync(`${directory}/${name}`, `token=${name}\n`);
    const fallback = await create({ mesos_token_file: `${directory}/marathon` });
    const own = await create({
      mesos_token_file: `${directory}/mesos`,
      l7_marathon_credentials_file: `${directory}/marathon`,
    });
    expect([fallback.problems(), own.problems()]).to.deep.equal([[], []]);
  });

  it("verifies Marathon's certificate", async () => {
    const pem = createSelfSigned("localhost", Date.now());
    writeFileSync(`${directory}/ca.pem`, pem);
    marathon.stop();
    url = await marathon.start(pem);
    expect((await create()).problems().join()).to.contain("set l7_marathon_ca_file");
    expect((await create({ l7_marathon_ca_file: `${directory}/ca.pem` })).problems()).to.deep.equal([]);
    expect((await create({}, { authorities: `${directory}/ca.pem` })).backends()).to.deep.equal(["shop_10001"]);
  });

  it("skips only a malformed task, and reports it", async () => {
    marathon.apps = [{ ...SHOP, tasks: [marathonTask(31_000), marathonTask(70_000)] }];
    const { pool, problems } = await create({}, {});
    const servers = pool.report().pool().backends.get("shop_10001")?.servers;
    expect(servers?.map(({ port }) => port)).to.deep.equal([31_000]);
    expect(problems().join()).to.contain("Marathon's description is invalid");
  });
});
