import { expect } from "chai";
import { createApp } from "../../../../agent/cli/app.ts";
import { renderPlain } from "../../../../agent/cli/lines.ts";
import type { Finding } from "../../../../agent/health/finding.ts";
import type { AgentStatus } from "../../../../agent/status/status-file.ts";
import { FEATURES } from "../../../../cli/features.ts";
import { summarizeNode } from "../../../../cli/status/summary.ts";
import { listRoutes } from "../../../../cli/status/totals.ts";
import type { L7View } from "../../../../web/api/shape-l7.ts";
import { useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { HANG_MS } from "../../../support/wait.ts";

describe("the summary of status", () => {
  const { port } = useSampleWorkloads();
  const cluster = { alive: 2, unreachable: 2, left: 1, isSettled: true, leader: { leads: true } };

  async function summarize(saved: object, env: Record<string, string> = {}, kinds: string[] = []): Promise<string[]> {
    const app = createApp(FEATURES, { line() {}, note() {} }, { DCOS_NET_API_PORT: `${port()}`, ...env });
    const agent = { node: "m1", counts: { peers: 2 }, ...saved } as AgentStatus;
    const findings = kinds.map((kind) => ({ kind }) as Finding);
    return renderPlain(await summarizeNode(app, { healthy: true, findings, agent }, true, HANG_MS));
  }

  it("counts the nodes that have not left, the containers and the virtual IPs", async () => {
    expect(await summarize({ cluster, vips: { services: 1 } })).to.deep.equal([
      "nodes       2 alive, 1 unreachable; this node is a master",
      "containers  6 in the cluster, 2 on this node",
      "encryption  off; traffic between nodes is plaintext",
      // This agent runs no web UI.
      "published   1 virtual IP; the list of hostnames is incomplete",
    ]);
  });

  it("names each unavailable route with its reason, and omits it from the published routes", () => {
    const row = (text: string, fields: object) => ({
      name: "app",
      isServed: true,
      routes: [{ text, link: "/" }],
      ...fields,
    });
    const rows = [
      row("shop.example", { condition: "failing", state: "no backend" }),
      row("blog.example", { condition: "healthy", certificate: { condition: "failing", state: "expired" } }),
      row("wiki.example", { condition: "healthy" }),
    ];
    expect(listRoutes({ rows, total: 3, coverage: { isPending: false, gaps: [] } } as unknown as L7View)).to.deep.equal(
      {
        routes: ["wiki.example"],
        failingRoutes: ["shop.example (no backend)", "blog.example (certificate: expired)"],
        hasAllRoutes: true,
      },
    );
  });

  it("reports unknown totals without the API", async () => {
    const lines = await summarize({ cluster }, { DCOS_NET_API_ADDRESS: "" });
    expect(lines.filter((line) => line.includes("unknown")).map((line) => line.split(" ")[0])).to.deep.equal([
      "containers",
      "published",
    ]);
  });

  it("has no totals in a static cluster, and nothing for an agent that has ended", async () => {
    expect((await summarize({})).map((line) => line.split(" ")[0])).to.deep.equal(["nodes", "encryption"]);
    expect(await summarize({ cluster }, {}, ["agent-ended"])).to.deep.equal([]);
  });
});
