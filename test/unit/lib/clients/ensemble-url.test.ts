import { expect } from "chai";
import * as fc from "fast-check";
import { parseEnsembleUrl, redactPasswords } from "../../../../lib/clients/ensemble-url.ts";
import { NetError } from "../../../../lib/error.ts";

const RULES = {
  scheme: "zk" as const,
  tried: "use it",
  remedy: "write another",
  segment: /^[a-z]+$/,
  host: /^[a-z.]+$/,
};

describe("ensemble URL parser", () => {
  it("applies the caller's rules for hosts and path segments", () => {
    expect(parseEnsembleUrl(" zk://a.b, c:1/x/y// ", RULES)).to.deep.equal({
      servers: ["a.b:2181", "c:1"],
      path: "/x/y",
      credentials: undefined,
    });
    expect(() => parseEnsembleUrl("zk://h/x1", RULES)).to.throw(
      "cannot use it: the URL path is missing or invalid; write another",
    );
    expect(() => parseEnsembleUrl("zk://h1/x", RULES)).to.throw('cannot use it: "h1" must have the form host:port');
    expect(parseEnsembleUrl("zk://h/x1", { ...RULES, segment: /./ }).path).to.equal("/x1");
    for (const path of ["/.", "/x/../y", "/x//y", "", "/"]) {
      expect(() => parseEnsembleUrl(`zk://h${path}`, { ...RULES, segment: /./ }), path).to.throw(
        "the URL path is missing or invalid",
      );
    }
  });

  it("accepts and redacts a password that contains @", () => {
    const url = "zk://ops:s3@cr@et@h/x";
    expect(parseEnsembleUrl(url, RULES)).to.deep.include({ servers: ["h:2181"], credentials: "ops:s3@cr@et" });
    expect(redactPasswords(url)).to.equal("zk://ops:***@h/x");
    expect(redactPasswords("http://u:p@a:1, http://b:2")).to.equal("http://u:***@a:1, http://b:2");
  });

  it("redacts passwords that contain URL delimiters", () => {
    for (const password of ["a/b", "/", "12/b@c", "a b/c?d#e", "a://b", "a,b"]) {
      const urls = (secret: string) => `http://a:1/x,zk://ops@corp:${secret}@h/x,http://u:${secret}@b\nops@corp`;
      expect(redactPasswords(urls(password))).to.equal(urls("***"));
    }
    expect(() => parseEnsembleUrl("zk://ops:top/secret@h/x", RULES)).to.throw("must not contain a slash");
  });

  it("never includes the password in an error", async () => {
    const piece = fc.constantFrom("zk://", "@", ":", "/", ",", "h", "2181", "..", "?", " ");
    await fc.assert(
      fc.property(fc.array(piece, { maxLength: 12 }), (pieces) => {
        const text = `zk://u:geheim@${pieces.join("")}`;
        try {
          const { servers, path } = parseEnsembleUrl(text, RULES);
          expect(servers.join()).to.match(/^[a-z.]+:\d+(?:,[a-z.]+:\d+)*$/);
          expect(path).to.match(/^(?:\/[a-z]+)+$/);
        } catch (error) {
          expect(error).to.be.instanceOf(NetError);
          expect(String(error)).not.to.include("geheim");
        }
      }),
    );
  });
});
