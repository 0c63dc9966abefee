import { expect } from "chai";
import * as fc from "fast-check";
import { type FileContent, findIdentities } from "../../../../l7lb/tls/identities.ts";
import { createSelfSigned } from "../../../../l7lb/tls/make.ts";
import { splitPem } from "../../../../l7lb/tls/pem.ts";

const ISSUED_AT = Date.UTC(2026, 0, 1);
const GOOD = createSelfSigned("good.example", ISSUED_AT);
const OTHER = createSelfSigned("other.example", ISSUED_AT);
const { chain, key } = splitPem(GOOD);

// `openssl req -x509` made both certificates, and marks them as CAs.
const SELF_SIGNED_SERVER = `-----BEGIN CERTIFICATE-----
MIIBnTCCAUKgAwIBAgIUCxRKTRnwLQ1c+G2/3Vjai48Eli0wCgYIKoZIzj0EAwIw
FzEVMBMGA1UEAwwMc2hvcC5leGFtcGxlMB4XDTI3MDEwOTAxMTMyN1oXDTI3MDQw
OTAxMTMyN1owFzEVMBMGA1UEAwwMc2hvcC5leGFtcGxlMFkwEwYHKoZIzj0CAQYI
KoZIzj0DAQcDQgAEaoJxhR4dbACyoQLENLlxzo4qjj+QAXbc12RvyI4qbjm5o88J
QyImdcQXZ6ussAheT8ewReTvTexf9IsFnxTfT6NsMGowHQYDVR0OBBYEFOIyG8t4
qADjfm/GZoCDHKuIhkqaMB8GA1UdIwQYMBaAFOIyG8t4qADjfm/GZoCDHKuIhkqa
MA8GA1UdEwEB/wQFMAMBAf8wFwYDVR0RBBAwDoIMc2hvcC5leGFtcGxlMAoGCCqG
SM49BAMCA0kAMEYCIQD+D8aXCqWMJ3YJsbiYtw8ihlN7D6pToqH65aBbA59ePgIh
AJJYKZcLMqj0rd4IkcrjH8/HUgtVtrrb5pjGSy7x9KjN
-----END CERTIFICATE-----
`;
const ROOT_AUTHORITY = `-----BEGIN CERTIFICATE-----
MIIBcjCCARmgAwIBAgIUFuq9xkwz2v4ULMclsRr3BdvqMbkwCgYIKoZIzj0EAwIw
DzENMAsGA1UEAwwEcm9vdDAeFw0yNzAxMDkwMTEzMjhaFw0yNzA0MDkwMTEzMjha
MA8xDTALBgNVBAMMBHJvb3QwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAT7D+RI
r0QUHVyebfit3XR0ZZ8rxY0DPMaYeRtKHXlLyl+1Y13f1Q8t01WWHrQEjxwOYDHt
fNFAcHKi5sRIYDMAo1MwUTAdBgNVHQ4EFgQUDBGxuSq/ss7Vts3qWyNrfwfE42Qw
HwYDVR0jBBgwFoAUDBGxuSq/ss7Vts3qWyNrfwfE42QwDwYDVR0TAQH/BAUwAwEB
/zAKBggqhkjOPQQDAgNHADBEAiBkJTRRWKta7u59d+XbuEmwYYZpZQgu6Got8aCU
EoC8yQIgF0TzzFw9JhQu0hOlFOo0uvu4iTzm1PaOViBkG1VsnJ0=
-----END CERTIFICATE-----
`;

/** Generates truncated, scrambled and unrelated files. */
const anyText = fc.oneof(
  fc.string({ maxLength: 200 }),
  fc.tuple(fc.constantFrom(GOOD, OTHER, chain, key), fc.nat(1200)).map(([text, end]) => text.slice(0, end)),
  fc.shuffledSubarray([...OTHER.split("\n")]).map((lines) => lines.join("\n")),
  fc.constantFrom(chain, key, key + chain, OTHER, chain + OTHER),
);
const anyFile = fc.oneof(
  anyText.map((text): FileContent => ({ text })),
  fc.constant<FileContent>({ problem: "EACCES: permission denied" }),
);

describe("certificate discovery", () => {
  it("finds valid certificates among invalid files", async () => {
    await fc.assert(
      fc.property(fc.array(anyFile, { maxLength: 5 }), (others) => {
        const files = new Map(others.map((content, index) => [`file${index}.pem`, content]));
        const { identities } = findIdentities(new Map([...files, ["good.pem", { text: GOOD }]]));
        const good = identities.filter(({ certificate }) => certificate.names.includes("good.example"));
        expect(good.map(({ pem }) => splitPem(pem))).to.deep.equal([{ chain, key }]);
      }),
    );
  });

  it("pairs certificates only with keys in the same directory", () => {
    const files = new Map([
      ["a/cert.pem", { text: chain }],
      ["b/key.pem", { text: key }],
    ]);
    expect(findIdentities(files).identities).to.deep.equal([]);
    expect(findIdentities(new Map([...files, ["a/key.pem", { text: key }]])).identities).to.have.length(1);
  });

  it("skips backups, and names one only if it holds the only certificate for a hostname", () => {
    const suffixes = ["~", ".bak", ".tmp", ".new", ".dpkg-old", ".1", "-2025-01-31", ".old2"];
    for (const backup of suffixes.map((suffix) => `good.pem${suffix}`)) {
      const alone = findIdentities(new Map([[backup, { text: GOOD }]]));
      expect(alone.identities, backup).to.deep.equal([]);
      expect(alone.problems.map(({ file, isNotice }) => [file, isNotice])).to.deep.equal([[backup, true]]);
      const both = findIdentities(new Map([backup, "good.pem"].map((file) => [file, { text: GOOD }])));
      expect([both.identities.map(({ files }) => files), both.problems]).to.deep.equal([[["good.pem"]], []]);
    }
  });

  it("accepts any other file name", () => {
    for (const file of ["site1.co", "shop.new", "shop", "shop.pem.rsa", "api.key.example", "10.0.0.1"]) {
      expect(findIdentities(new Map([[file, { text: GOOD }]])).identities, file).to.have.length(1);
    }
  });

  it("reports at most notices for files without a certificate extension", async () => {
    await fc.assert(
      fc.property(fc.array(anyFile, { maxLength: 5 }), (others) => {
        const files = new Map(others.map((content, index) => [`f${index}`, content]));
        const { identities, problems } = findIdentities(new Map([...files, ["good.pem", { text: GOOD }]]));
        expect(identities.map(({ file }) => file)).to.include("good.pem");
        expect(problems.filter(({ isNotice }) => !isNotice)).to.deep.equal([]);
      }),
    );
  });

  it("reports a mismatched certificate and key", () => {
    const files = new Map([
      ["shop.crt", { text: chain }],
      ["shop.key", { text: splitPem(OTHER).key }],
    ]);
    expect(findIdentities(files).problems.map(({ file, problem }) => [file, problem])).to.deep.equal([
      ["shop.crt", "the private key in shop.key does not match the certificate"],
    ]);
  });

  it("gives notice of a self-signed server certificate without its key, but not of a root CA", () => {
    const files = new Map([
      ["shop.crt", { text: SELF_SIGNED_SERVER }],
      ["ca.crt", { text: ROOT_AUTHORITY }],
    ]);
    expect(
      findIdentities(files).problems.map(({ file, problem, isNotice }) => [file, problem, isNotice]),
    ).to.deep.equal([["shop.crt", "the certificate has no private key", true]]);
  });
});
