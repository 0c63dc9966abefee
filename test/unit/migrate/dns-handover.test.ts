import { expect } from "chai";
import { resolverTimeoutMs } from "../../../migrate/dns-handover.ts";

describe("the resolver timeout", () => {
  const three = "nameserver 198.51.100.1\nnameserver 198.51.100.2\nnameserver 198.51.100.3\n";
  const cases: readonly (readonly [string, string, number])[] = [
    ["DC/OS' file", `options timeout:1\noptions attempts:3\n${three}`, 9000],
    ["no options", three, 28_000],
    ["one server", "nameserver 192.0.2.1\noptions timeout:2 attempts:1", 2000],
    ["an empty file, which means the host itself", "", 10_000],
    ["more servers than are looked at", `options timeout:1 attempts:1\n${three}${three}`, 3000],
  ];
  for (const [what, text, expected] of cases) {
    it(`is derived from resolv.conf: ${what}`, () => expect(resolverTimeoutMs(text)).to.equal(expected));
  }
});
