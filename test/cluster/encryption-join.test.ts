import { expect } from "chai";
import { describeLab } from "../support/lab/lab.ts";
import { atFullLevel } from "../support/level.ts";
import { type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

const BLOCK_PORT = `nft 'add table inet filter; add chain inet filter input { type filter hook input priority 0; }
  add rule inet filter input udp dport 64001 drop'`;

atFullLevel(() => {
  describeLab("init --encrypt, join and restore", function () {
    this.timeout(TEST_LIMIT_MS);
    this.bail(true);
    let hosts: BareHosts;
    let joinArguments = "";
    before(async () => {
      hosts = await bareHosts();
    });
    after(() => hosts?.stop());

    it("creates a cluster that requires encryption", async () => {
      const output = await hosts.a.must("dcos-net init --encrypt");
      expect(output).to.include("UDP port 64001");
      joinArguments = /dcos-net (join \S+ --token \S+)/.exec(output)?.[1] ?? expect.fail(output);
      expect(await hosts.a.must("dcos-net init --encrypt; ip -br link"))
        .to.include("dcos-wg")
        .and.not.include("vtep");
    });

    it("reports a blocked port, and completes the join when it is repeated", async () => {
      const { a, b } = hosts;
      await a.must(BLOCK_PORT);
      expect(await b.refused(`dcos-net ${joinArguments}`))
        .to.include("UDP port 64001 is blocked")
        .and.not.include("64000");
      expect(await b.must("cat /var/lib/dcos-net/encryption.json; ip -br link"))
        .to.include("required")
        .and.not.include("vtep");
      await a.must("nft delete table inet filter");
      await b.must(`dcos-net ${joinArguments}`);
      expect(await b.must("dcos-net node ls")).to.match(/^node-a .* encrypted /m);
    });

    it("leaves no key or device behind", async () => {
      const { a, b } = hosts;
      await a.must("dcos-net overlay backup /run/required.json");
      for (const host of [b, a]) {
        await host.must("dcos-net leave");
        expect(await host.must("ip -br link; ls /var/lib/dcos-net 2>/dev/null || true")).not.to.match(
          /wg|wireguard|encr/,
        );
      }
    });

    it("restores `required` into a running cluster only once its nodes encrypt, and never weakens the mode", async () => {
      const { a } = hosts;
      await a.must("dcos-net init && dcos-net encryption set off && dcos-net overlay backup /run/off.json");
      expect(await a.refused("dcos-net init --encrypt")).to.include("dcos-net encryption set required");
      await a.must("dcos-net leave && dcos-net init");
      expect(await a.refused("dcos-net overlay restore /run/required.json")).to.include("no tunnel key yet: node-a");
      await a.must("dcos-net encryption set required");
      expect(await a.must("dcos-net overlay restore /run/off.json")).to.include("skipped encryption mode");
      await a.must("dcos-net overlay restore /run/required.json");
      expect(await a.must("dcos-net encryption status")).to.include("Encryption: required");
    });

    it("restores the mode on an empty host before its agent starts", async () => {
      const { a } = hosts;
      await a.must("dcos-net leave --force && dcos-net overlay restore /run/required.json && dcos-net init");
      await retry(async () =>
        expect(await a.must("ip -br link"))
          .to.include("dcos-wg")
          .and.not.include("vtep"),
      );
    });
  });
});
