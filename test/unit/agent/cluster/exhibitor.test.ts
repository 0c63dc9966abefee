import { expect } from "chai";
import { readExhibitorMasters } from "../../../../agent/cluster/exhibitor.ts";
import { messageOf } from "../../../../lib/error.ts";

describe("readExhibitorMasters", () => {
  let respond: (request: Request) => Response;
  let server: ReturnType<typeof Bun.serve>;
  before(() => {
    server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: (request) => respond(request) });
  });
  after(() => server.stop(true));

  it("lists all masters in order, and tries each address of a load balancer", async () => {
    const host = `balancer.test:${server.port}`;
    const status = [
      { hostname: "10.0.0.2", code: 1 },
      { hostname: "10.0.0.1", code: 3 },
    ];
    respond = (request) => Response.json(request.headers.get("host") === host ? status : []);
    const masters = await readExhibitorMasters(`http://${host}/status`, async () => ["127.0.0.2", "127.0.0.1"]);
    expect(masters).to.deep.equal(["10.0.0.2", "10.0.0.1"]);
  });

  for (const [body, status, problem] of [
    ["[]", 200, "lists no masters"],
    ["<html>", 200, "invalid response"],
    ['[{"hostname": "localhost"}]', 200, "not an IPv4 address"],
    [" ".repeat(2 << 20), 200, "larger than"],
    ["[]", 503, "HTTP status 503"],
  ] as const) {
    it(`rejects with "${problem}"`, async () => {
      respond = () => new Response(body, { status });
      expect(await readExhibitorMasters(`${server.url}status`).catch(messageOf)).to.contain(problem);
    });
  }
});
