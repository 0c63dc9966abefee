import { expect } from "chai";
import { parseIp } from "../../../../lib/address.ts";
import { Bindings, parseBindingTarget } from "../../../../lib/net/bindings.ts";

const bind = (all: Record<string, string>) =>
  new Bindings(Object.entries(all).map(([target, names]) => ({ target, frameworks: names.split(",") })));

describe("bindings", () => {
  it("have canonical targets", () => {
    const texts = ["10.1.2.3", "10.1.0.0/16", "FD00:0::1", "Shop.Example.COM.", "*.example.com", "*"];
    expect(texts.map(parseBindingTarget)).to.deep.equal([
      "10.1.2.3/32",
      "10.1.0.0/16",
      "fd00::1/128",
      "shop.example.com",
      "*.example.com",
      "*",
    ]);
  });

  it("reject a mistyped target", () => {
    expect(() => parseBindingTarget("10.1.2.3/24")).to.throw("use 10.1.2.0/24");
    for (const text of [
      "",
      "10.1.2",
      "10.1.2.300",
      "10.0.0.0/33",
      "a..b",
      "a.*.b",
      "*a.b",
      "a.b/login",
      "a.b:80",
      "é.b",
    ])
      expect(() => parseBindingTarget(text), text).to.throw(
        "is not an address, a subnet, an ASCII hostname or a service port",
      );
  });

  it("select the most specific match", () => {
    const all = bind({ "10.0.0.0/8": "a", "10.1.0.0/16": "b", "*": "c", "*.example": "d", "shop.example": "e" });
    const addresses = ["10.1.0.1", "10.2.0.1", "11.0.0.1", "::a01:1"];
    expect(addresses.map((ip) => all.findForAddress(parseIp(ip))?.frameworks[0] ?? "-").join("")).to.equal("ba--");
    const hosts = ["shop.example", "a.shop.example", "*.shop.example", "example", "myexample"];
    expect(hosts.map((host) => all.findForHostname(host)?.frameworks[0]).join("")).to.equal("eddcc");
  });

  it("apply to a virtual IP name only from inside its zone", () => {
    const all = bind({ "*": "a", "*.thisdcos.directory": "a", "*.red.l4lb.thisdcos.directory": "red" });
    expect(
      ["red", "blue"].map((group) => all.findForClusterName(`db.${group}.l4lb.thisdcos.directory`)?.frameworks),
    ).to.deep.equal([["red"], undefined]);
  });

  it("forbid a wildcard above another framework's name, unless the wildcard itself is bound", () => {
    const violation = (all: Bindings, host: string) =>
      all.findHostnameViolation(host, { group: "blog", framework: "docker" })?.target;
    const names = { "shop.example": "sales", "db.red.l4lb.thisdcos.directory": "red", ":5432": "red" };
    expect(["*", "*.example", "*.other", "blog.example"].map((host) => violation(bind(names), host))).to.deep.equal([
      "shop.example",
      "shop.example",
      undefined,
      undefined,
    ]);
    expect(violation(bind({ ...names, "*.example": "blog" }), "*.example")).to.equal(undefined);
    expect(violation(bind({ ...names, "shop.example": "blog,sales" }), "*")).to.equal(undefined);
  });
});
