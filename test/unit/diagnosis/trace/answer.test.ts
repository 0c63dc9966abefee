import { expect } from "chai";
import { toErrorJson } from "../../../../cli/failure.ts";
import { interpretFetchError, measureRequest } from "../../../../diagnosis/trace/answer.ts";
import type { Hop } from "../../../../diagnosis/trace/hop.ts";
import { NetError } from "../../../../lib/error.ts";

function hopFor(url: string, output: string): Hop {
  const error = new NetError("unavailable", { tried: `fetch ${url}`, reason: output });
  return interpretFetchError(url, JSON.stringify(toErrorJson(error, [])));
}

describe("the HTTP request of a trace", () => {
  for (const hostname of ["127.0.0.1", "::1"]) {
    it(`goes to ${hostname} with the URL's Host header, and follows no redirect`, async () => {
      const redirect = { status: 302, headers: { location: "/next" } };
      using server = Bun.serve({
        hostname,
        port: 0,
        fetch: ({ headers }) => new Response(headers.get("host"), redirect),
      });
      const url = new URL(`http://shop.example:${server.port}/`);
      expect(await measureRequest(url, hostname)).to.include({ status: 302, bytes: url.host.length });
    });
  }
});

describe("a failed HTTP request in a trace", () => {
  it("reports the cause regardless of the words in the URL", () => {
    for (const url of ["http://certificates.example/", "http://web.example/?timeout=1"]) {
      expect(hopFor(url, "socket closed")).to.deep.equal({ hop: "answer", ok: false, text: `${url}: socket closed` });
    }
  });

  it("distinguishes certificate errors, which prove connectivity, from timeouts", () => {
    expect(hopFor("https://web.example/", "self signed certificate").ok).to.equal(true);
    expect(hopFor("https://web.example/", "The operation timed out."))
      .to.include({ ok: false })
      .and.to.have.property("remedy");
  });
});
