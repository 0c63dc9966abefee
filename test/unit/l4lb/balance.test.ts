import { expect } from "chai";
import type { PortBalance } from "../../../inventory/task.ts";
import { type BalanceOptions, readBalance } from "../../../l4lb/balance.ts";

function read(overrides: PortBalance | undefined): { balance: BalanceOptions; problems: string[] } {
  const problems: string[] = [];
  const balance = readBalance(overrides, (label, problem) => problems.push(`${label} ${problem}`));
  return { balance, problems };
}

describe("load balancing labels", () => {
  it("default to weight 1 with no other options", () => {
    expect(read(undefined)).to.deep.equal({
      balance: { scheduler: undefined, affinity: undefined, weight: 1 },
      problems: [],
    });
  });

  it("are parsed", () => {
    expect(read({ scheduler: "mh", affinity: "300", weight: "0" })).to.deep.equal({
      balance: { scheduler: "mh", affinity: 300, weight: 0 },
      problems: [],
    });
  });

  it("are reported and treated as unset if invalid", () => {
    const { balance, problems } = read({ scheduler: "random", affinity: "86401", weight: "-1", shared: "yes" });
    expect(balance).to.deep.equal({ scheduler: undefined, affinity: undefined, weight: 1 });
    expect(problems).to.deep.equal([
      'L4LB_SHARED "yes" is not true or false',
      'L4LB_SCHEDULER "random" is not one of wlc, rr, sh, mh',
      'L4LB_AFFINITY "86401" is not an integer from 0 to 86400',
      'L4LB_WEIGHT "-1" is not an integer from 0 to 65535',
    ]);
  });
});
