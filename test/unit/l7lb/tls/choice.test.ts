import { expect } from "chai";
import { findNextChange, findValidityProblems, selectCertificates } from "../../../../l7lb/tls/choice.ts";
import type { Identity } from "../../../../l7lb/tls/identities.ts";

const DAY = 86_400_000;
const NOW = Date.parse("2030-06-15T12:00:00Z");

/** A certificate whose validity period is given in days relative to now. */
function identity(
  file: string,
  names: readonly string[],
  days: [number, number] = [-10, 80],
  algorithm = "ec",
): Identity {
  const certificate = {
    fingerprint: file,
    names,
    from: NOW + days[0] * DAY,
    until: NOW + days[1] * DAY,
    isAuthority: false,
    algorithm,
    key: file,
    subject: "",
    issuer: "",
    pem: "",
    isIssuedBy: () => false,
  };
  return { file, files: [file], certificate, pem: file };
}

function chosen(...identities: Identity[]) {
  const { fallback, names } = selectCertificates(identities, NOW);
  return { fallback: fallback?.file, names: Object.fromEntries([...names].map(([{ file }, all]) => [file, all])) };
}

describe("certificate selection", () => {
  it("selects the latest expiry for each hostname", () => {
    const old = identity("old.pem", ["a.example", "b.example"], [-80, 10]);
    expect(chosen(old, identity("new.pem", ["a.example"]))).to.deep.equal({
      fallback: "new.pem",
      names: { "old.pem": ["b.example"], "new.pem": ["a.example"] },
    });
  });

  it("uses a certificate outside its validity period only as a last resort", () => {
    const [early, late] = [
      identity("early.pem", ["a.example"], [5, 500]),
      identity("late.pem", ["b.example"], [-90, -1]),
    ];
    expect(chosen(early, late, identity("good.pem", ["a.example"], [-1, 2])).names).to.deep.equal({
      "good.pem": ["a.example"],
      "late.pem": ["b.example"],
    });
  });

  it("keeps one certificate per key algorithm", () => {
    const rsa = identity("rsa.pem", ["a.example"], [-10, 80], "rsa");
    expect(Object.keys(chosen(rsa, identity("ec.pem", ["a.example"])).names)).to.have.members(["rsa.pem", "ec.pem"]);
  });

  it("never serves an invalid certificate beside a valid one of another algorithm", () => {
    const rsa = identity("rsa.pem", ["a.example"], [-10, 80], "rsa");
    for (const days of [
      [-90, -1],
      [1, 90],
    ] as [number, number][]) {
      const invalid = identity("ec.pem", ["a.example"], days);
      expect(chosen(invalid, rsa)).to.deep.equal({ fallback: "rsa.pem", names: { "rsa.pem": ["a.example"] } });
      const problems = findValidityProblems(selectCertificates([invalid, rsa], NOW), NOW);
      expect(problems.map(({ file, names }) => [file, names])).to.deep.equal([["ec.pem", undefined]]);
    }
  });

  it("decides between a wildcard and an exact name by validity", () => {
    const [exact, wildcard] = [identity("a.pem", ["a.example"], [-90, -1]), identity("w.pem", ["*.example"])];
    expect(chosen(exact, wildcard).names).to.deep.equal({ "w.pem": ["*.example"] });
    const expired = identity("w.pem", ["*.example"], [-90, -1]);
    const { exclusions } = selectCertificates([expired, identity("a.pem", ["a.example"], [-1, 9], "rsa")], NOW);
    expect([...exclusions]).to.deep.equal([[expired, ["a.example"]]]);
  });

  it("prefers an operator's certificate to an ACME certificate of another algorithm", () => {
    const acme = identity("acme-server/a.example.pem", ["a.example"]);
    expect(chosen(acme, identity("a.pem", ["a.example"], [-1, 9], "rsa")).names).to.have.keys("a.pem");
    expect(chosen(acme, identity("a.pem", ["a.example"], [-9, 0.5], "rsa")).names).to.have.keys("a.pem", acme.file);
  });

  it("is due again when a certificate becomes valid, loses its priority or expires", () => {
    const next = (...days: [number, number]): number => (findNextChange([identity("a", [], days)], NOW) - NOW) / DAY;
    expect([next(2, 9), next(-1, 9), next(-1, 0.5), next(-2, -1)]).to.deep.equal([2, 8, 0.5, Infinity]);
  });

  it("serves a default certificate that has no hostname, and reports its expiry", () => {
    const [a, nameless] = [identity("a.pem", ["a.example"]), identity("default.pem", [], [-90, -1])];
    expect(chosen(a, nameless).fallback).to.equal("default.pem");
    expect(findValidityProblems(selectCertificates([a, nameless], NOW), NOW)).to.have.length(1);
    expect(chosen(a, nameless, identity("default.pem.rsa", [], [-1, 9], "rsa")).fallback).to.equal("default.pem.rsa");
    expect(chosen(identity("0.pem", ["b.example"], [-90, -1]), a).fallback).to.equal("a.pem");
  });

  it("falls back to default.pem, then a catch-all certificate, then the first file", () => {
    const [a, b] = [identity("a.pem", ["a.example"]), identity("b.pem", ["*"])];
    expect(chosen(a).fallback).to.equal("a.pem");
    expect(chosen(a, b).fallback).to.equal("b.pem");
    expect(chosen(a, b, identity("default.pem", ["d.example"])).fallback).to.equal("default.pem");
    expect(chosen().fallback).to.equal(undefined);
  });

  it("scales the expiry warning to the certificate's lifetime", () => {
    const problems = (...days: [number, number]): string[] =>
      findValidityProblems(selectCertificates([identity("a.pem", ["a.example"], days)], NOW), NOW).map(
        ({ problem }) => problem,
      );
    expect(problems(-70, 20)).to.deep.equal([]);
    expect(problems(-77, 13)).to.deep.equal(["the certificate expires on 2030-06-28"]);
    expect(problems(-4, 2)).to.deep.equal([]);
    expect(problems(-5.5, 0.5)).to.deep.equal(["the certificate expires on 2030-06-16"]);
    expect(problems(-91, -1)).to.deep.equal(["the certificate expired on 2030-06-14, so clients reject it"]);
    expect(problems(1, 90)).to.deep.equal(["the certificate is not valid before 2030-06-16"]);
  });
});
