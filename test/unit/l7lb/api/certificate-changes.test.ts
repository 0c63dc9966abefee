import { expect } from "chai";
import { renewalKind } from "../../../../cluster/definition/kinds/renewal.ts";
import { renewCertificate, revokeCertificate } from "../../../../l7lb/api/certificate-changes.ts";
import { collectCertificates } from "../../../../l7lb/api/certificate-inventory.ts";
import type { LocalCertificate } from "../../../../l7lb/api/certificate-query.ts";
import { assessReplacement } from "../../../../l7lb/cli/certificate-progress.ts";
import { messageOf } from "../../../../lib/error.ts";
import { type Balancers, certificateSource, ISSUED } from "../../../support/l7lb/certificate-source.ts";

const { name } = ISSUED;
const SUPPLIED: LocalCertificate = { name: "*.example.com", source: "file", state: "valid", file: "all.pem" };
const RENEWED: LocalCertificate = { ...ISSUED, fingerprint: "B", generation: 1, replaced: ["A"] };
const FAILED: LocalCertificate = { ...ISSUED, state: "failed", generation: 1 };

describe("certificate renewal and revocation requests", () => {
  const REJECTED: Readonly<Record<string, Balancers>> = {
    "no load balancer has ACME enabled": { a: [] },
    "did you mean ww.example.com?": { a: [{ ...ISSUED, name: "ww.example.com" }] },
    "the supplied file all.pem": { a: [SUPPLIED, { ...ISSUED, state: "unused" }] },
    "no matching entry": { a: [{ name, source: "none", state: "missing", problem: "no matching entry" }] },
  };
  for (const [message, balancers] of Object.entries(REJECTED)) {
    it(`fail without a change and report "${message}"`, async () => {
      const source = certificateSource(balancers);
      expect(await renewCertificate(source, name).catch(messageOf)).to.include(message);
      expect(await revokeCertificate(source, name, false).catch(messageOf)).to.include(message);
      expect(source.definition.records()).to.deep.equal([]);
    });
  }

  it("exceed the generation of a certificate whose record was lost", async () => {
    const source = certificateSource({ a: [{ ...ISSUED, generation: 7 }] });
    expect((await renewCertificate(source, name)).generation).to.equal(8);
  });

  it("use a second node if the first cannot reach the CA, and order nothing if none can", async () => {
    const revoke = (node: string): void => void expect(node, "no route").to.equal("b");
    const { revoked } = await revokeCertificate(certificateSource({ a: [ISSUED], b: [ISSUED] }, revoke), name, false);
    expect(revoked).to.deep.equal(["A"]);
    const alone = certificateSource({ a: [ISSUED] }, revoke);
    expect(await revokeCertificate(alone, name, false).catch(messageOf)).to.include("no route");
    expect(alone.definition.records()).to.deep.equal([]);
  });

  it("revoke replaced certificates only once the replacement is complete", async () => {
    const revoke = (balancers: Balancers) =>
      revokeCertificate(certificateSource(balancers), name, true).catch(messageOf);
    expect(await revoke({ a: [RENEWED], b: [FAILED] })).to.include("still pending");
    expect(await revoke({ a: [RENEWED] })).to.deep.equal({ name, revoked: ["A"] });
  });

  const OUTCOMES: readonly (readonly [string, string, Balancers])[] = [
    ["pending", "a node has not received the request", { a: [RENEWED], b: [ISSUED] }],
    ["pending", "only an earlier order has failed", { a: [{ ...FAILED, generation: 0 }] }],
    ["pending", "another node can still succeed", { a: [FAILED], b: [{ ...FAILED, state: "ordering" }] }],
    ["pending", "a load balancer has not started", { a: [RENEWED], b: "starting" }],
    ["replaced", "only an unreachable node is behind", { a: [RENEWED], b: "down" }],
    ["failed", "the order has failed on each node", { a: [FAILED], b: "starting" }],
    ["failed", "all load balancers are unreachable", { a: "down" }],
  ];
  for (const [state, condition, balancers] of OUTCOMES) {
    it(`count as ${state} if ${condition}`, async () => {
      const source = certificateSource(balancers);
      source.definition.put(renewalKind, name, { generation: 1 });
      expect(assessReplacement(await collectCertificates(source), name, () => true).state).to.equal(state);
    });
  }
});
