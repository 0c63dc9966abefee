import { expect } from "chai";
import type { ProgramResult } from "../../../../agent/host/system-program.ts";
import { Iptables } from "../../../../dcos/host/iptables.ts";
import { messageOf } from "../../../../lib/error.ts";

const RULE = { family: 4, table: "filter", chain: "FORWARD", matches: [], target: "ACCEPT" } as const;

/** Returns an iptables that fails with each of `failures` in turn, and then succeeds. */
function scripted(...failures: Omit<ProgramResult, "stdout">[]) {
  const calls: string[] = [];
  const iptables = new Iptables(async (name, args) => {
    calls.push([name, ...args].join(" "));
    return { stdout: "", ...(failures.shift() ?? { status: 0, stderr: "" }) };
  });
  return { iptables, calls };
}

describe("running iptables", () => {
  it("stops passing -w to a release without the xtables lock", async () => {
    const { iptables, calls } = scripted({ status: 2, stderr: 'iptables v1.4.14: unknown option "-w"\n' });
    await iptables.add(RULE, "last");
    await iptables.delete(RULE);
    expect(calls).to.deep.equal([
      "iptables -w -t filter -A FORWARD -j ACCEPT",
      "iptables -t filter -A FORWARD -j ACCEPT",
      "iptables -t filter -D FORWARD -j ACCEPT",
    ]);
  });

  it("retries a busy table a limited number of times", async () => {
    const { iptables, calls } = scripted(
      ...Array(9).fill({ status: 4, stderr: "Resource temporarily unavailable.\n" }),
    );
    expect(await iptables.add(RULE, "first").catch(messageOf)).to.equal(
      "cannot run `iptables -t filter -I FORWARD -j ACCEPT`: Resource temporarily unavailable.",
    );
    expect(calls).to.have.length(5);
  });
});
