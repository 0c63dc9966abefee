import { expect } from "chai";

const ROOT = new URL("../../../../", import.meta.url).pathname;

/** Returns the results of two requests, and the credentials of each request that the proxy received. */
async function requestTwice(isDirect: boolean, proxyStatuses: readonly number[], env: object = {}) {
  const seen: (string | null)[] = [];
  using server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response(null, { status: 204 }) });
  using proxy = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch({ headers }) {
      const status = proxyStatuses[seen.length] ?? 502;
      seen.push(headers.get("authorization"));
      return new Response(null, { status });
    },
  });
  const url = `http://127.0.0.${isDirect ? 1 : 2}:${server.port}/state`;
  // A child process keeps the variable away from other tests.
  const script = `
    (await import("${ROOT}lib/clients/proxy-fallback.ts")).setProxyEnvironment(process.env);
    const send = (await import("${ROOT}inventory/adapters/mesos/http.ts")).createMesosClient();
    const request = { method: "GET", url: "${url}", headers: { authorization: "token" }, signal: AbortSignal.any([]) };
    const attempt = () => send(request).then(({ status }) => status, () => "failed");
    console.log(JSON.stringify([await attempt(), await attempt()]));`;
  const child = Bun.spawn([process.execPath, "-e", script], { env: { http_proxy: proxy.url.origin, ...env } });
  return { results: await new Response(child.stdout).json(), seen };
}

describe("requests to Mesos on a host with http_proxy", () => {
  it("bypass the proxy if the server accepts connections", async () => {
    expect(await requestTwice(true, [200])).to.deep.equal({ results: [204, 204], seen: [] });
  });

  it("use the proxy if it is the only path", async () => {
    const seen = [null, "token", "token"];
    expect(await requestTwice(false, [401, 200, 200])).to.deep.equal({ results: [200, 200], seen });
  });

  it("send no credentials to a proxy that cannot reach the server either", async () => {
    expect(await requestTwice(false, [403, 503])).to.deep.equal({ results: ["failed", "failed"], seen: [null, null] });
  });

  it("stop using a proxy that has failed", async () => {
    expect(await requestTwice(false, [200])).to.deep.equal({ results: [502, "failed"], seen: [null, "token", null] });
  });

  it("respect no_proxy", async () => {
    const outcome = await requestTwice(false, [200], { no_proxy: "127.0.0.2" });
    expect(outcome).to.deep.equal({ results: ["failed", "failed"], seen: [] });
  });
});
