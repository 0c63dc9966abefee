import { expect } from "chai";
import type { WorkloadPage } from "../../../../agent/http/workloads.ts";
import type { WorkloadDetails } from "../../../../diagnosis/workloads/inspect.ts";
import { L7_STATE } from "../../../../l7lb/agent/state.ts";
import type { Pool } from "../../../../l7lb/pool.ts";
import { API_ID, API_TASK, useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { drainChange, taskFact } from "../../../support/cluster/facts.ts";
import { VipNode } from "../../../support/l4lb/vip-node.ts";

describe("dcos-net inspect", () => {
  const { sample, run } = useSampleWorkloads();
  const inspect = async (name: string): Promise<readonly WorkloadDetails[]> =>
    (JSON.parse((await run("inspect", name, "--json")).output) as WorkloadPage<WorkloadDetails>).workloads;

  it("shows every replica of a service", async () => {
    const { status, output } = await run("inspect", "web");
    expect(status).to.equal(0);
    expect(output.match(/^\S.*/gm)).to.deep.equal([
      "web.shop (shop-web-1@m1.example)",
      "web.shop (shop-web-2@n2.example)",
    ]);
    expect(output).to.match(/^ {2}addresses +9\.0\.1\.2 on dcos$/m);
    expect((await inspect("web@n2"))[0]?.dnsNames).to.include("shop-web-2.shop_default");
  });

  it("shows virtual IPs, routes, labels and the drain of a node", async () => {
    const node = new VipNode([{ type: "put", fact: taskFact("n2", API_TASK) }]);
    await node.clock.advance(1000);
    sample().vips = node.running();
    // The second server belongs to another framework's task with the same ID.
    const servers = ["9.0.1.9", "9.0.7.7"].map((ip) => ({ ip, port: 80, weight: 1, task: API_ID }));
    const pool = {
      backends: new Map([["api", { name: "api", mode: "http", servers }]]),
      routes: [{ backend: "api", host: "api.example", path: "/" }],
      frontends: [],
    } as unknown as Pool;
    const report = { name: "labels", pool: () => pool, balancer: () => undefined, problems: () => [] };
    Object.assign(
      sample().state,
      L7_STATE.provide(() => ({ pools: () => [report], certificates: () => new Map() })),
    );
    sample().learn(drainChange("m1", "node", "n2"));
    const [api] = await inspect("api.shop");
    expect(api?.vips.map(({ vip }) => vip)).to.deep.equal([
      "api.shop.l4lb.thisdcos.directory:80",
      "api.docker.l4lb.thisdcos.directory:80",
    ]);
    expect(api).to.deep.include({
      routes: [{ pool: "labels", backend: "api", reachedBy: ["api.example"], port: 80, isInService: true }],
      l7Labels: { HAPROXY_0_VHOST: "api.example", HAPROXY_0_AUTH: "realm:user:$6$salt$secret" },
      drainedSince: "1970-01-01T00:00:01.000Z",
    });
    const { output } = await run("inspect", "api.shop");
    expect(output).to.match(/routes +api\.example → port 80 \(pool labels\)/);
    expect(output).not.to.match(/[0-9a-f]{64}/);
    expect((await run("vip", "show", "api.docker")).output).to.include(" shop-api-1 (api.shop) ");
  });

  it("lists the candidates for an ambiguous name, and rejects an unknown one", async () => {
    const ambiguous = await run("inspect", "db");
    expect(ambiguous.status).to.equal(2);
    expect(ambiguous.notes).to.include("use one of db.blog, db.shop");
    expect((await run("inspect", "nothing/here")).status).to.equal(1);
  });
});
