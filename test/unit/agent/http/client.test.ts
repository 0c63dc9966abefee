import { expect } from "chai";
import { requestApi } from "../../../../agent/http/client.ts";

/** The response of the DC/OS 2.1 daemon to GET /v1/vips. */
const VIPS = [
  { vip: "web.marathon.l4lb.thisdcos.directory:80", protocol: "tcp", backend: [{ ip: "9.0.1.2", port: 80 }] },
];

async function refusalOf(headers: Record<string, string>): Promise<string> {
  const server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => Response.json(VIPS, { headers }) });
  try {
    return await requestApi({ address: "127.0.0.1", port: server.port ?? 0 }, "/v1/vips").then(
      (answer) => `answered ${JSON.stringify(answer)}`,
      (error) => String(error.message).replace(/:\d+/, ""),
    );
  } finally {
    await server.stop(true);
  }
}

describe("the API client", () => {
  it("recognizes the legacy DC/OS daemon and suggests migration", async () => {
    expect(await refusalOf({ server: "Cowboy" })).to.equal(
      "cannot query the agent at 127.0.0.1: the server is the legacy DC/OS dcos-net daemon; " +
        "run `dcos-net migrate plan` to plan this host's migration, or use --api to query a migrated host",
    );
  });

  it("rejects JSON responses from other servers", async () => {
    expect(await refusalOf({})).to.match(/the server is not a dcos-net agent; specify the agent's address with --api/);
  });

  it("accepts a response from an agent", async () => {
    expect(await refusalOf({ "x-content-type-options": "nosniff" })).to.equal(`answered ${JSON.stringify(VIPS)}`);
  });
});
