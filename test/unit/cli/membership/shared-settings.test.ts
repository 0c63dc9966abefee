import { expect } from "chai";
import { planLiteralSecret } from "../../../../cli/membership/shared-settings.ts";
import { secretFingerprint } from "../../../../cluster/join/response.ts";

describe("the record of a literal secret on a joining host", () => {
  function select(text: string, isLiteral: boolean): object {
    const secret = new TextEncoder().encode(text);
    const member = {
      node: "n1",
      release: "0.1.0",
      time: 0,
      settings: { cluster_identity: "east" },
      seeds: [],
      ranges: [],
      nat: { source: "10.0.0.2", memberAddress: "10.0.0.1", isMemberBehindNat: false },
    };
    const offer = { ...member, secret: "", fingerprint: secretFingerprint(secret, "east", isLiteral) };
    return planLiteralSecret({ state_dir: "/state" }, offer, secret.toBase64()).map(({ path }) => path);
  }

  it("is written only if the cluster uses the prefix literally", () => {
    expect(select("scrypt:a long enough passphrase", true)).to.deep.equal(["/state/literal-secrets"]);
    expect(select("scrypt:a long enough passphrase", false)).to.deep.equal([]);
    expect(select("a secret without the prefix", true)).to.deep.equal([]);
  });
});
