import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readForeignRules } from "../../diagnosis/firewall/read.ts";
import { evaluateRuleset } from "../../diagnosis/firewall/verdict.ts";
import { openLinux } from "../../kernel/linux.ts";
import { eventually } from "../support/lab.ts";
import { Namespaces } from "../support/namespaces.ts";
import { HANG_MS } from "../support/wait.ts";

const FLOW = { hook: "input", incoming: "lo", from: "127.0.0.1", protocol: "udp", port: 64_000 } as const;
const withBothOperators = (match: string): string[] => [match.replace(" != ", " "), match];
const DECIDABLE = [
  "tcp dport != { 22, 62501 }",
  "tcp dport != 64000",
  "tcp dport != 1-1024",
  "sctp dport != 22",
  "icmp type != echo-request",
  "ip6 saddr != ::1",
  "ip saddr . tcp dport != { 127.0.0.1 . 22 }",
  "udp dport != 64000",
  "udp dport != { 53, 123 }",
  "th dport != 60000-65000",
  "ip saddr != 127.0.0.0/8",
  "ip protocol != tcp",
  "meta l4proto != udp",
  "meta l4proto != 6-17",
  "meta nfproto != ipv6",
  'iifname != "l*"',
  "ct state != new",
  "ct state != { established, related }",
].flatMap(withBothOperators);
const OTHERS = ["ether saddr != 00:00:00:00:00:00", "@th,16,16 != 64000", "ct state != new,related"].flatMap(
  withBothOperators,
);

describe("firewall match evaluation against the kernel", () => {
  let directory: string;
  let namespaces: Namespaces;

  before(function () {
    if (process.getuid?.() !== 0) {
      console.log("      skipped: needs root");
      this.skip();
    }
    directory = mkdtempSync(join(tmpdir(), "dcos-net-match-"));
    namespaces = new Namespaces(openLinux(), directory);
  });
  after(() => {
    namespaces?.close();
    if (directory !== undefined) rmSync(directory, { recursive: true });
  });

  it("predicts whether a rule drops a UDP packet", async () => {
    const { kernel } = namespaces.open("host");
    kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
    kernel.nftables.run(["add table inet site", "add chain inet site input { type filter hook input priority 0 ; }"]);
    const counters = async (): Promise<number[]> => {
      const { stdout } = kernel.enter(() => Bun.spawnSync(["nft", "list", "ruleset"]));
      return Array.from(stdout.toString().matchAll(/packets (\d+)/g), ([, packets]) => Number(packets));
    };
    const receiver = await kernel.enter(() => Bun.udpSocket({ hostname: FLOW.from, port: FLOW.port }));
    const sender = await kernel.enter(() => Bun.udpSocket({ hostname: FLOW.from, port: FLOW.port + 1 }));
    try {
      for (const match of [...DECIDABLE, ...OTHERS]) {
        kernel.nftables.run([
          "flush chain inet site input",
          `add rule inet site input ${match} counter drop`,
          "add rule inet site input counter",
        ]);
        sender.send("probe", FLOW.port, FLOW.from);
        const [dropped] = await eventually(HANG_MS, counters, (packets) => packets.includes(1));
        const { dropper, suspects } = evaluateRuleset(kernel.enter(readForeignRules), FLOW);
        if (suspects.length > 0) expect(match).to.be.oneOf(OTHERS);
        else expect(dropper !== undefined, match).to.equal(dropped === 1);
      }
    } finally {
      sender.close();
      receiver.close();
    }
  });
});
