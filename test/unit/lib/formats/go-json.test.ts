import { expect } from "chai";
import * as fc from "fast-check";
import { formatIp, formatPrefix } from "../../../../lib/address.ts";
import {
  arrayOf,
  asFlag,
  asInteger,
  asIp,
  asIpOrPrefix,
  asKeyword,
  asMac,
  asObject,
  asPrefix,
  asText,
  type ConfigObject,
  child,
  field,
  optional,
  readList,
  required,
} from "../../../../lib/formats/go-json.ts";
import type { Parser } from "../../../../lib/formats/shape.ts";
import { netErrorOf } from "../../../support/cni/ipam-scratch.ts";

const section = (fields: Record<string, unknown>, at = ""): ConfigObject => ({ at, fields });

describe("field", () => {
  it("ignores case, as Go does", () => {
    for (const key of ["isGateway", "ISGATEWAY", "isgateway", "IsGateway"]) {
      expect(field(section({ [key]: true }), "isGateway")).to.equal(true);
    }
  });

  it("prefers an exact match in any position", () => {
    expect(field(section({ NAME: "b", name: "a" }), "name")).to.equal("a");
    expect(field(section({ name: "a", NAME: "b" }), "name")).to.equal("a");
  });

  it("falls back to the last case-insensitive match", () => {
    expect(field(section({ NAME: "b", Name: "c" }), "name")).to.equal("c");
  });

  it("treats null and the empty string as absent", () => {
    expect(field(section({ a: null }), "a")).to.equal(undefined);
    expect(field(section({ a: "" }), "a")).to.equal(undefined);
    expect(field(section({ "": 5 }), "a")).to.equal(undefined);
    expect(field(section({ a: 0, b: false }), "a")).to.equal(0);
    expect(field(section({ a: 0, b: false }), "b")).to.equal(false);
  });

  it("ignores inherited object properties", () => {
    for (const key of ["constructor", "toString", "__proto__", "hasOwnProperty"]) {
      expect(field(section({}), key)).to.equal(undefined);
    }
    expect(field(section(JSON.parse('{"__proto__":5}')), "__proto__")).to.equal(5);
  });

  it("finds keys in any letter case", async () => {
    const key = fc.stringMatching(/^[a-zA-Z]{1,12}$/);
    await fc.assert(
      fc.property(key, fc.array(fc.boolean()), (name, upper) => {
        const changed = [...name]
          .map((letter, at) => (upper[at] ? letter.toUpperCase() : letter.toLowerCase()))
          .join("");
        expect(field(section({ [changed]: 1 }), name)).to.equal(1);
      }),
    );
  });
});

describe("decoders", () => {
  const accepted: readonly [string, Parser<unknown>, unknown, unknown][] = [
    ["text", asText, "a", "a"],
    ["a flag", asFlag, false, false],
    ["the least number", asInteger(1, 5), 1, 1],
    ["the greatest number", asInteger(1, 5), 5, 5],
    ["a word in any case", asKeyword(["tcp", "udp"]), "TCP", "tcp"],
    ["a MAC address in lower case", asMac, "C2:11:22:33:44:5F", "c2:11:22:33:44:5f"],
    ["a MAC address with dashes", asMac, "c2-11-22-33-44-55", "c2:11:22:33:44:55"],
    ["a list", arrayOf(asText), ["a", "b"], ["a", "b"]],
  ];
  for (const [what, decode, value, expected] of accepted) {
    it(`read ${what}`, () => {
      expect(decode(value, "k")).to.deep.equal(expected);
    });
  }

  it("read addresses and prefixes, keeping host bits", () => {
    expect(formatIp(asIp("fd01:0::5", "k"))).to.equal("fd01::5");
    expect(formatPrefix(asPrefix("10.1.0.5/16", "k"))).to.equal("10.1.0.5/16");
    expect(formatIp(asIpOrPrefix("10.1.0.5/16", "k"))).to.equal("10.1.0.5");
    expect(formatIp(asIpOrPrefix("10.1.0.5", "k"))).to.equal("10.1.0.5");
  });

  const refused: readonly [string, Parser<unknown>, readonly unknown[]][] = [
    ["a string", asText, [5, true, {}, []]],
    ["true or false", asFlag, ["true", 0, 1, {}]],
    ["a whole number from 1 to 5", asInteger(1, 5), [0, 6, 1.5, "1", true, Number.POSITIVE_INFINITY]],
    ["one of tcp, udp", asKeyword(["tcp", "udp"]), ["icmp", "tcp ", "tc"]],
    ["an IP address such as", asIp, ["10.1.0", "10.1.0.5/16", "01.1.1.1", "::1%lo", 5]],
    ["a CIDR address such as", asPrefix, ["10.1.0.0", "10.1.0.0/33", "10.1.0.0/", "x/8", 8]],
    ["an IP address, with or without", asIpOrPrefix, ["10.1.0.0/33", "x", 5]],
    ["a unicast MAC address", asMac, ["01:00:00:00:00:01", "00:00:00:00:00:00", "02:42:0a:01:00", "02420a010005", 5]],
    ["a list", arrayOf(asText), ["a", { length: 1 }, 5]],
    ["an object", asObject, [[], "a", 5, true]],
  ];
  for (const [expected, decode, values] of refused) {
    for (const value of values) {
      it(`require ${expected} when given ${JSON.stringify(value)}`, () => {
        const error = netErrorOf(() => decode(value, "ipam.key"));
        expect(error.code).to.equal("invalid");
        expect(error.message).to.contain(
          `cannot read ipam.key: the value is ${JSON.stringify(value)}; specify ${expected}`,
        );
      });
    }
  }

  it("truncate large values in error messages", () => {
    expect(netErrorOf(() => asFlag("x".repeat(100_000), "k")).message.length).to.be.lessThan(300);
  });
});

describe("optional, required, child and readList", () => {
  const config = section({ ipam: { Ranges: [[{ subnet: 5 }]] }, empty: "" });

  it("report the full path of an invalid value", () => {
    const ranges = arrayOf(arrayOf((value, at) => required(asObject(value, at), "subnet", asPrefix)));
    const error = netErrorOf(() => optional(child(config, "ipam"), "ranges", ranges));
    expect(error.message).to.contain("cannot read ipam.ranges[0][0].subnet: the value is 5");
  });

  it("handle a missing key with undefined, an error, an empty object and an empty list", () => {
    expect(optional(config, "empty", asText)).to.equal(undefined);
    expect(netErrorOf(() => required(config, "empty", asText)).message).to.equal(
      "cannot read empty: the key is missing",
    );
    expect(child(config, "none")).to.deep.equal({ at: "none", fields: {} });
    expect(readList(config, "none", asText)).to.deep.equal([]);
  });
});
