import { expect } from "chai";
import { findProxy } from "../../../../diagnosis/trace/proxy.ts";

const find = (url: string, environment: Record<string, string>) =>
  findProxy(new Map(Object.entries(environment)), new URL(url));

describe("a container's proxy variables", () => {
  it("select the proxy by scheme, and omit its credentials", () => {
    const environment = { http_proxy: "http://me:secret@a.test:3128", HTTPS_PROXY: "b.test:8", all_proxy: "c.test" };
    expect(find("http://web/", environment)).to.deep.equal({ variable: "http_proxy", proxy: "a.test:3128" });
    expect(find("https://web/", environment)).to.deep.equal({ variable: "HTTPS_PROXY", proxy: "b.test:8" });
    expect(find("https://web/", { http_proxy: "a.test", https_proxy: "" })).to.equal(undefined);
  });

  for (const [url, exceptions, isProxied] of [
    ["http://web.shop.example/", "localhost, .example", false],
    ["http://web.shop.example/", "shop.example", false],
    ["http://webshop.example/", "shop.example,", true],
    ["http://web:81/", "web:81", false],
    ["http://web:81/", "web:82", true],
    ["http://9.0.1.2/", "9.0.0.0/8", false],
    ["http://[fd01::2]/", "fd01::2", false],
    ["http://10.0.1.2/", "9.0.0.0/8", true],
    ["http://web/", "*", false],
  ] as const) {
    it(`${isProxied ? "apply" : "do not apply"} to ${url} with no_proxy=${exceptions}`, () => {
      expect(find(url, { http_proxy: "a.test", NO_PROXY: exceptions }) !== undefined).to.equal(isProxied);
    });
  }
});
