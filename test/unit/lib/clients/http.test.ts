import { expect } from "chai";
import { fetchText } from "../../../../lib/clients/http.ts";
import { REPLY_MS } from "../../../support/wait.ts";

const OPTIONS = { proxy: "never", timeoutMs: REPLY_MS, maxBytes: 6 } as const;
const serve = (fetch: () => Response) => Bun.serve({ hostname: "127.0.0.1", port: 0, fetch });

describe("fetchText", () => {
  it("accepts a body up to the size limit", async () => {
    using server = serve(() => new Response("direct"));
    expect(await fetchText(server.url.href, OPTIONS)).to.include({ status: 200, text: "direct" });
    const error = await fetchText(server.url.href, { ...OPTIONS, maxBytes: 5 }).catch((error) => error);
    expect(error).to.include({ code: "EMSGSIZE", message: "the response is larger than 5 bytes" });
  });

  it("applies the deadline to the body", async () => {
    using server = serve(() => new Response(new ReadableStream({ start: (stream) => stream.enqueue("x") })));
    const error = await fetchText(server.url.href, { ...OPTIONS, timeoutMs: 50 }).catch((error) => error);
    expect(error).to.include({ code: "ETIMEDOUT", message: "no response within 0.05 s" });
  });

  it("names the server that refuses the connection", async () => {
    const server = serve(() => new Response());
    const { href, host } = server.url;
    await server.stop(true);
    expect(await fetchText(href, OPTIONS).catch(String)).to.equal(`Error: connect ECONNREFUSED ${host}`);
  });

  it("does not follow redirects", async () => {
    using server = serve(() => Response.redirect("/other", 307));
    expect(await fetchText(server.url.href, OPTIONS)).to.include({ status: 307 });
  });

  it("reaches a loopback server directly on a host with http_proxy", async () => {
    using server = serve(() => new Response("direct"));
    using proxy = serve(() => new Response("proxy"));
    const script = `
      const { fetchText } = await import("${new URL("../../../../lib/clients/http.ts", import.meta.url).pathname}");
      for (const proxy of ["never", "environment"])
        console.log((await fetchText("${server.url}", { ...${JSON.stringify(OPTIONS)}, proxy })).text);`;
    const child = Bun.spawn([process.execPath, "-e", script], { env: { http_proxy: proxy.url.origin } });
    expect(await new Response(child.stdout).text()).to.equal("direct\ndirect\n");
  });

  it("sends no request for a scheduler to http_proxy, even if the scheduler is unreachable", async () => {
    let requests = 0;
    using proxy = serve(() => new Response(`${++requests}`));
    const script = `
      const { createHttpClient } = await import("${new URL("../../../../lib/clients/http.ts", import.meta.url).pathname}");
      const send = createHttpClient({}, { tlsFile: "", connection() {} });
      const request = { method: "GET", url: "http://127.0.0.2:${proxy.port}", headers: {}, signal: AbortSignal.any([]) };
      console.log(await send(request).catch(({ code }) => code));`;
    const child = Bun.spawn([process.execPath, "-e", script], { env: { http_proxy: proxy.url.origin } });
    expect([await new Response(child.stdout).text(), requests]).to.deep.equal(["unavailable\n", 0]);
  });
});
