import { expect } from "chai";
import { MarathonApi } from "../../../../l7lb/marathon-lb/marathon-api.ts";
import { messageOf } from "../../../../lib/error.ts";

/** Follows `redirects`, and returns the URLs that received the credentials or else the error message. */
async function follow(urls: readonly string[], redirects: Readonly<Record<string, string>>, leader = "leader:8080") {
  const authorized: string[] = [];
  const api = new MarathonApi({
    urls,
    credentials: { authorization: async () => "Basic c2VjcmV0", remedy: "log in" },
    async get(url, { authorization }) {
      const { origin, pathname } = new URL(url);
      const to = pathname === "/v2/apps" ? redirects[origin] : undefined;
      if (authorization !== undefined && pathname === "/v2/apps") authorized.push(origin);
      const status = to === undefined ? (authorization === undefined ? 401 : 200) : 302;
      return { status, header: () => `${to}/v2/apps`, body: new Blob([JSON.stringify({ leader })]).stream() };
    },
  });
  const error = await api.readJson("/v2/apps").then(() => undefined, messageOf);
  return { authorized, error };
}

describe("a redirect from Marathon", () => {
  const ONE = "http://one:8080";

  for (const target of ["http://two:8080", "http://leader:8080", "https://one:8443"]) {
    it(`to ${target} carries the credentials`, async () => {
      const result = await follow([ONE, "http://two:8080"], { [ONE]: target });
      expect(result).to.deep.equal({ authorized: [ONE, target], error: undefined });
    });
  }

  for (const target of ["http://other:8080", "http://one:9999", "http://leader:9999"]) {
    it(`to ${target} carries no credentials`, async () => {
      const { authorized, error } = await follow([ONE], { [ONE]: target });
      expect(authorized).to.deep.equal([ONE]);
      expect(error).to.contain(`if you trust ${target}, add it`);
    });
  }

  it("does not regain trust after an untrusted server", async () => {
    const { authorized } = await follow([ONE], { [ONE]: "http://other", "http://other": "https://other" });
    expect(authorized).to.deep.equal([ONE]);
  });

  it("is not followed from HTTPS to HTTP, even to the leader", async () => {
    const { authorized, error } = await follow(["https://one"], { "https://one": "http://leader:8080" });
    expect(authorized).to.deep.equal(["https://one"]);
    expect(error).to.contain("redirect from HTTPS to http://leader:8080");
  });

  it("is not followed forever", async () => {
    expect((await follow([ONE], { [ONE]: ONE })).error).to.contain("status 302");
  });
});
