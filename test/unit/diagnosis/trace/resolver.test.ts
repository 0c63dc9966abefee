import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { DnsResult } from "../../../../diagnosis/trace/dns-query.ts";
import { lookUp, parseResolverConfig } from "../../../../diagnosis/trace/resolver.ts";
import { resolveInRoot } from "../../../../diagnosis/trace/resolver-files.ts";
import { RCODE } from "../../../../dns/codes.ts";
import { formatIp, parseIp } from "../../../../lib/address.ts";

const FOUND: DnsResult = { result: "answered", rcode: RCODE.NOERROR, addresses: [parseIp("9.0.0.2")] };
const failure = (rcode: number): DnsResult => ({ result: "answered", rcode, addresses: [] });

/** Returns the queries in order, followed by the addresses. Unlisted queries get NXDOMAIN. */
async function resolve(conf: string, name: string, results: Record<string, DnsResult> = {}, hosts = "") {
  const sent: string[] = [];
  const { addresses } = await lookUp(
    parseResolverConfig(conf, hosts),
    name,
    [4, 6],
    async (server, protocol, query) => {
      const key = `${formatIp(server.ip)} ${protocol} ${query.name} ${query.family}`;
      sent.push(key);
      return results[key] ?? failure(RCODE.NXDOMAIN);
    },
  );
  return [...sent, ...addresses.map(formatIp)];
}

describe("name resolution in a trace", () => {
  it("prefers the hosts file", async () => {
    expect(await resolve("", "DB", {}, "fd00::1 db\n9.0.0.9 other db # web")).to.deep.equal(["9.0.0.9", "fd00::1"]);
  });

  it("orders the search list by ndots, and skips it for an absolute name", async () => {
    const names = async (options: string, name: string) =>
      (await resolve(`search x\n${options}`, name)).map((query) => query.split(" ")[2]);
    expect(await names("", "a")).to.deep.equal(["a.x", "a"]);
    expect(await names("", "a.b")).to.deep.equal(["a.b", "a.b.x"]);
    expect(await names("options ndots:2", "a.b")).to.deep.equal(["a.b.x", "a.b"]);
    expect(await names("options ndots:2", "a.b.")).to.deep.equal(["a.b"]);
  });

  it("tries the next server after SERVFAIL, but not after NXDOMAIN", async () => {
    const conf = "nameserver 10.0.0.1\nnameserver 10.0.0.2";
    expect(await resolve(conf, "a")).to.deep.equal(["10.0.0.1 udp a 4"]);
    const results = { "10.0.0.1 udp a 4": failure(RCODE.SERVFAIL), "10.0.0.2 udp a 4": FOUND };
    expect(await resolve(conf, "a", results)).to.deep.equal([...Object.keys(results), "10.0.0.1 udp a 6", "9.0.0.2"]);
  });

  it("repeats a truncated query over TCP, and stops if no server responds", async () => {
    const results = { "127.0.0.1 udp a.x 4": { result: "truncated" }, "127.0.0.1 tcp a.x 4": { result: "no answer" } };
    expect(await resolve("search x y", "a", results)).to.deep.equal(Object.keys(results));
  });

  it("returns the addresses of both families", async () => {
    const results = { "127.0.0.1 udp a 4": FOUND, "127.0.0.1 udp a 6": { ...FOUND, addresses: [parseIp("fd00::2")] } };
    expect(await resolve("", "a", results)).to.deep.equal([...Object.keys(results), "9.0.0.2", "fd00::2"]);
  });

  it("queries IPv6 if the name has no IPv4 address", async () => {
    const results = { "127.0.0.1 tcp a 4": failure(RCODE.NOERROR) };
    expect(await resolve("options use-vc", "a", results)).to.deep.equal(["127.0.0.1 tcp a 4", "127.0.0.1 tcp a 6"]);
  });

  it("follows a container's symbolic links inside its root directory", () => {
    const root = mkdtempSync(join(tmpdir(), "root-"));
    try {
      mkdirSync(join(root, "etc"));
      symlinkSync("/run/resolv.conf", join(root, "etc/resolv.conf"));
      symlinkSync("../../../hosts", join(root, "etc/hosts"));
      symlinkSync("loop", join(root, "loop"));
      expect(resolveInRoot(root, "/etc/resolv.conf")).to.equal(join(root, "run/resolv.conf"));
      expect(resolveInRoot(root, "/etc/hosts")).to.equal(join(root, "hosts"));
      expect(resolveInRoot(root, "/loop")).to.equal("");
    } finally {
      rmSync(root, { recursive: true });
    }
  });
});
