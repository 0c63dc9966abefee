import { expect } from "chai";
import * as fc from "fast-check";
import { DEFAULT_POLICY } from "../../../dns/forward/policy.ts";
import {
  isOwnResolvConf,
  parseQueryPolicy,
  parseResolvConf,
  renderResolvConf,
  selectUpstreams,
} from "../../../dns/resolv-conf.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import { formatScopedIp } from "../../../lib/net/endpoint.ts";

const OWN = ["198.51.100.1", "198.51.100.2", "198.51.100.3", "fd01:d::c633:6401"].map(parseIp);
const GLIBC_MAX_TIMEOUT_MS = 30_000;
const WORDS = [
  "nameserver",
  "search",
  "options",
  "domain",
  " ",
  "\t",
  "\n",
  "#",
  "198.51.100.1",
  "10.0.0.53",
  "é",
  "\0",
];

describe("resolv.conf", () => {
  it("is parsed like glibc: the last search or domain wins, and comments and unknown keywords are ignored", () => {
    const text = `# nameserver 1.1.1.1
; nameserver 2.2.2.2
nameserver 10.0.0.53 second word
nameserver\tfe80::1%eth0
domain old.example
search corp.example lab.example
options ndots:2 rotate
options edns0
sortlist 10.0.0.0/8
lookup file bind
 nameserver 3.3.3.3
`;
    expect(parseResolvConf(text)).to.deep.equal({
      servers: ["10.0.0.53", "fe80::1%eth0"],
      search: ["corp.example", "lab.example"],
      options: ["ndots:2", "rotate", "edns0"],
      sortlist: ["10.0.0.0/8"],
    });
  });

  it("lists only three local addresses and preserves the search list and options", () => {
    const before = parseResolvConf("nameserver 10.0.0.53\nsearch corp.example\noptions timeout:5 ndots:2\n");
    const text = renderResolvConf({ servers: OWN, search: ["dcos.example", "corp.example"], before });
    expect(text.split("\n").slice(1)).to.deep.equal([
      "nameserver 198.51.100.1",
      "nameserver 198.51.100.2",
      "nameserver 198.51.100.3",
      "search dcos.example corp.example",
      "options timeout:5 ndots:2",
      "",
    ]);
    expect(isOwnResolvConf(text)).to.equal(true);
    expect(isOwnResolvConf("nameserver 198.51.100.1\n")).to.equal(false);
  });

  it("yields upstreams without invalid addresses or any spelling of the server's own", () => {
    const servers = ["198.51.100.1", "10.0.0.53", "FD01:D:0::C633:6401", "fe80::1%eth0", "10.0.0.53", "2001:DB8::1"];
    const conf = { servers, search: [], options: [], sortlist: [] };
    expect(selectUpstreams(conf, OWN).map(formatScopedIp)).to.deep.equal(["10.0.0.53", "fe80::1%eth0", "2001:db8::1"]);
  });

  it("yields the last value of each option, within glibc's limits", () => {
    const parse = (options: string) => parseQueryPolicy(parseResolvConf(`options ${options}`));
    expect(parse("timeout:x")).to.deep.equal({ ...DEFAULT_POLICY, rotates: false, usesTcp: false });
    expect(parse("timeout:2 timeout:99 attempts:0 rotate use-vc")).to.deep.equal({
      timeoutMs: GLIBC_MAX_TIMEOUT_MS,
      attempts: 1,
      rotates: true,
      usesTcp: true,
    });
  });

  it("round-trips for any original file", async () => {
    await fc.assert(
      fc.property(fc.array(fc.constantFrom(...WORDS), { maxLength: 40 }), (words) => {
        const before = parseResolvConf(words.join(""));
        const own = parseResolvConf(renderResolvConf({ servers: OWN, search: [], before }));
        expect(own.servers).to.deep.equal(OWN.slice(0, 3).map(formatIp));
        expect(selectUpstreams(own, OWN)).to.deep.equal([]);
      }),
    );
  });
});
