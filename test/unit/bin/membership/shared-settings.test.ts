import { expect } from "chai";
import { selectPassphraseSetting } from "../../../../bin/membership/shared-settings.ts";
import { secretFingerprint } from "../../../../cluster/join/response.ts";

describe("the passphrase setting of a joining host", () => {
  function select(text: string, isLiteral: boolean): object {
    const secret = new TextEncoder().encode(text);
    const member = {
      node: "n1",
      release: "0.1.0",
      time: 0,
      settings: { cluster_identity: "east" },
      seeds: [],
      ranges: [],
    };
    return selectPassphraseSetting({
      ...member,
      secret: secret.toBase64(),
      fingerprint: secretFingerprint(secret, "east", isLiteral),
    });
  }

  it("is off only if the cluster uses the prefix literally", () => {
    expect(select("scrypt:a long enough passphrase", true)).to.deep.equal({ secret_passphrase: "off" });
    expect(select("scrypt:a long enough passphrase", false)).to.deep.equal({});
    expect(select("a secret without the prefix", true)).to.deep.equal({});
  });
});
