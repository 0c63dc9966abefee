import { expect } from "chai";
import { diagnose } from "../../../../../../agent/health/diagnose.ts";
import { findVersionNotice, parseVersion } from "../../../../../../overlay/encryption/agent/wireguard/version.ts";
import { formatEncryption } from "../../../../../../overlay/encryption/cli/encryption.ts";
import { RULES } from "../../../../../support/agent/features.ts";
import { HEALTHY_NODE, SEEN_AT } from "../../../../../support/diagnosis/examples/all.ts";

describe("the notice about an old wireguard-go", () => {
  for (const [output, isOld] of [
    ["wireguard-go v0.0.20220316\n\nUserspace WireGuard daemon for linux-amd64.\n", true],
    ["wireguard-go v0.0.20230223-4-g1417a47-dirty\n", true],
    ["wireguard-go v0.0.20250515\n", false],
    ["wireguard-go v0.0.20250522\n", false],
    ["wireguard-go v\n", false],
    ["boringtun 0.0.20220316\n", false],
    ["", false],
  ] as const) {
    it(`is ${isOld ? "present" : "absent"} for ${JSON.stringify(output.split("\n")[0])}`, () => {
      expect(findVersionNotice(parseVersion(output), {}) !== undefined).to.equal(isOld);
    });
  }

  it("is absent for a later build that still prints an old version", () => {
    expect(findVersionNotice("0.0.20230223", { hasTunOffloads: true })).to.equal(undefined);
  });

  it("appears in `status` as a notice, and in `encryption status`", () => {
    const notice = findVersionNotice("0.0.20220316", {}) ?? expect.fail();
    const encryption = { mode: "required", appliedMode: "required", port: 64_001, nodes: [], notice } as const;
    const observations = { ...HEALTHY_NODE, encryption };
    const findings = diagnose(observations, () => SEEN_AT, RULES);
    expect(findings.map(({ kind, severity }) => [kind, severity])).to.deep.equal([["encryption-slow", "notice"]]);
    expect(formatEncryption(encryption)).to.include(`- ${notice.cause}; ${notice.remedy}`);
  });
});
