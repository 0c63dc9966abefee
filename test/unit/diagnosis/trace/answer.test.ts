import { expect } from "chai";
import { toErrorJson } from "../../../../agent/cli/failure.ts";
import { interpretFetchError } from "../../../../diagnosis/trace/answer.ts";
import type { Hop } from "../../../../diagnosis/trace/hop.ts";
import { NetError } from "../../../../lib/error.ts";

function hopFor(url: string, output: string): Hop {
  const error = new NetError("unavailable", { tried: `fetch ${url}`, said: output });
  return interpretFetchError(url, JSON.stringify(toErrorJson(error, [])));
}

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
