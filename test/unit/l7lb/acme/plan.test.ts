import { expect } from "chai";
import type { CertificateBody } from "../../../../facts/fact.ts";
import { backoffMs, type PeerState, planNextStep } from "../../../../l7lb/acme/plan.ts";

const DAY = 86_400_000;
const NOW = 1000 * DAY;

/** A 90-day certificate with the given age in days. */
const aged = (days: number) => ({
  fingerprint: "A".repeat(40),
  from: NOW - days * DAY,
  until: NOW + (90 - days) * DAY,
});
const certificateBody = (overrides: Partial<CertificateBody> = {}): CertificateBody => ({
  name: "a.example",
  server: "ca",
  ...overrides,
});
const other = (node: string, overrides: Partial<CertificateBody>, isAlive = true): PeerState => {
  return { node, isAlive, body: certificateBody(overrides) };
};
const stepOf = (own: CertificateBody, ...others: PeerState[]): string => {
  const step = planNextStep("m", own, others, NOW);
  return step.kind === "fetch" ? `fetch ${step.node}` : step.kind;
};

describe("ACME order coordination", () => {
  it("lets one node order the certificate and the others fetch it", () => {
    expect(stepOf(certificateBody())).to.equal("order");
    expect(stepOf(certificateBody(), other("a", { asking: NOW - 1000 }))).to.equal("wait");
    expect(stepOf(certificateBody(), other("a", { has: aged(0) }), other("z", { has: aged(5) }))).to.equal("fetch a");
    expect(stepOf(certificateBody({ has: aged(5) }), other("a", { has: aged(0) }))).to.equal("fetch a");
    expect(stepOf(certificateBody({ has: aged(0) }), other("a", { has: aged(0) }))).to.equal("rest");
  });

  it("selects the lowest node ID among concurrent orders", () => {
    const own = certificateBody({ asking: NOW });
    expect(stepOf(own, other("z", { asking: NOW - 5 }))).to.equal("order");
    expect(stepOf(own, other("a", { asking: NOW + 5 }))).to.equal("wait");
  });

  it("takes over if the ordering node is unreachable, has timed out or uses another server", () => {
    expect(stepOf(certificateBody(), other("a", { asking: NOW - 1000 }, false))).to.equal("order");
    expect(stepOf(certificateBody(), other("a", { has: aged(0) }, false))).to.equal("order");
    expect(stepOf(certificateBody(), other("a", { asking: NOW - 3_600_000 }))).to.equal("order");
    expect(stepOf(certificateBody(), other("a", { has: aged(0), server: "staging" }))).to.equal("order");
  });

  it("renews after two thirds of the certificate's lifetime", () => {
    expect(stepOf(certificateBody({ has: aged(59) }))).to.equal("rest");
    expect(stepOf(certificateBody({ has: aged(61) }))).to.equal("order");
    expect(stepOf(certificateBody({ has: aged(61) }), other("a", { has: aged(61) }))).to.equal("order");
  });

  it("takes a newer certificate even if it expires sooner, and never returns to the older one", () => {
    const short = { ...aged(0), until: NOW + 6 * DAY };
    expect(stepOf(certificateBody({ has: aged(5) }), other("a", { has: short }))).to.equal("fetch a");
    expect(stepOf(certificateBody({ has: short }), other("a", { has: aged(5) }))).to.equal("rest");
  });

  it("cooperates with a fact that names no directory, but not with another directory on the same host", () => {
    const own = certificateBody({ directory: "1" });
    expect(stepOf(own, other("a", { has: aged(0) }))).to.equal("fetch a");
    expect(stepOf(own, other("a", { has: aged(0), directory: "2" }))).to.equal("order");
  });

  it("is not delayed by a failure that concerns only another node", () => {
    const refusal = { said: "no", times: 1, until: NOW + DAY };
    expect(stepOf(certificateBody(), other("a", { refusal: { ...refusal, cause: "account" } }))).to.equal("order");
    expect(stepOf(certificateBody(), other("a", { refusal: { ...refusal, cause: "future" } }))).to.equal("wait");
  });

  it("lets the node with a saved order go first, for a limited time", () => {
    const refusal = { said: "no", times: 1, until: NOW - 1, cause: "unavailable", resumable: true };
    expect(stepOf(certificateBody(), other("z", { refusal }))).to.equal("wait");
    expect(stepOf(certificateBody({ refusal }), other("z", { refusal }))).to.equal("order");
    expect(stepOf(certificateBody(), other("z", { refusal: { ...refusal, until: NOW - DAY } }))).to.equal("order");
  });

  it("backs off exponentially after a failure on any node", () => {
    const refusal = { said: "no", times: 1, until: NOW + 1000 };
    expect(stepOf(certificateBody({ refusal }))).to.equal("wait");
    expect(stepOf(certificateBody(), other("z", { refusal }))).to.equal("wait");
    expect(stepOf(certificateBody({ refusal: { ...refusal, until: NOW - 1 } }))).to.equal("order");
    expect([1, 2, 3, 20].map((times) => backoffMs(times) / 60_000)).to.deep.equal([5, 15, 45, 1440]);
    expect(backoffMs(1, 7 * DAY)).to.equal(7 * DAY);
    expect(backoffMs(1, 9000 * DAY)).to.equal(7 * DAY);
    expect(backoffMs(20, 3_600_000, "rate-limit")).to.equal(3_600_000);
  });
});
