import { expect } from "chai";
import { explainChange } from "../../../../diagnosis/evidence/rules.ts";

describe("the advice for another program's rule", () => {
  const advise = (chain: string) => {
    const event = { family: "ip", table: "filter", chain, handle: 220, text: "tcp dport 80 drop" };
    return explainChange({ event, node: "n2", namespace: {}, stage: 1 } as never, "drops it").remedy;
  };

  it("names the rule's handle", () => {
    expect(advise("DOCKER-USER")).to.equal(
      "if this traffic should pass, correct the rule with handle 220 in chain DOCKER-USER on node n2",
    );
  });

  for (const chain of ["ufw-user-forward", "ufw6-user-input"]) {
    it(`refers to ufw for chain ${chain}`, () => {
      expect(advise(chain)).to.equal(
        "if this traffic should pass, correct ufw's rules on node n2 (see ufw status numbered)",
      );
    });
  }
});
