import { expect } from "chai";
import { unwrapDefinitions } from "../../../../l7lb/edge-lb/document.ts";
import { formatRemark } from "../../../../l7lb/edge-lb/remark.ts";
import { reviewDefinition } from "../../../../l7lb/edge-lb/review.ts";
import { type PoolParts, samplePool } from "../../../support/l7lb/l7-pool-documents.ts";

const FRONTEND = "haproxy.frontends[0]";
const BACKEND = "haproxy.backends[0]";
const ENDPOINT = `${BACKEND}.services[0].endpoint`;
const READS_FILE = "http-request deny if { src -f /etc/blocked }";

describe("reviewDefinition", () => {
  it("has no remarks about a plain definition, including the empty values that Go clients send", () => {
    const frontend = { name: "", bindAddress: "", bindModifier: "", certificates: null, miscStrs: [] };
    const { document, ...remarks } = reviewDefinition(samplePool({ frontend, pool: { secrets: [], role: "*" } }));
    expect(remarks).to.deep.equal({ errors: [], warnings: [], notes: [] });
    expect(document?.name).to.equal("web");
  });

  it("reports a misspelled field with its path and a suggestion", () => {
    const { document, warnings } = reviewDefinition(samplePool({ endpoint: { portname: "http" } }));
    expect(document).not.to.equal(undefined);
    expect(warnings.map(formatRemark)).to.deep.equal([
      `${ENDPOINT}.portname: is not a known field and is ignored; did you mean portName?`,
    ]);
  });

  it("reports the misspelled field that causes an error", () => {
    const { errors, warnings } = reviewDefinition(
      samplePool({ backend: { services: [{ maraton: { serviceID: "/a" } }] } }),
    );
    expect(errors.map(({ at }) => at)).to.deep.equal([`${BACKEND}.services[0].marathon`]);
    expect(warnings.map(({ remedy }) => remedy)).to.deep.equal(["did you mean marathon?"]);
  });

  // Stored data can contain any of these definitions.
  const WARNINGS: readonly (readonly [at: string, PoolParts])[] = [
    [`${BACKEND}.customCheck.sslHelloChk`, { backend: { customCheck: { sslHelloChk: "yes" } } }],
    [`${BACKEND}.customCheck.miscStr`, { backend: { customCheck: { miscStr: "external-check command /bin/true" } } }],
    [
      `${BACKEND}.customCheck.httpchkMiscStr`,
      { backend: { customCheck: { httpchk: true, httpchkMiscStr: "a b c d" } } },
    ],
    [`${BACKEND}.customCheck.httpchkMiscStr`, { backend: { customCheck: { httpchkMiscStr: "GET /" } } }],
    [`${BACKEND}.rewriteHttp.sticky.customStr`, { backend: { rewriteHttp: { sticky: { customStr: "a b" } } } }],
    [`${BACKEND}.rewriteHttp.path.toPath`, { backend: { rewriteHttp: { path: { toPath: "/a" } } } }],
    [`${BACKEND}.protocol`, { backend: { protocol: "TCP" } }],
    [`${BACKEND}.services`, { backend: { services: [] } }],
    [`${BACKEND}.servers`, { backend: { servers: [{ task: { value: "shop" } }] } }],
    [`${BACKEND}.servers[0].type`, { backend: { servers: [{ type: "DNS" }] } }],
    [`${BACKEND}.servers[0].port.vip`, { backend: { services: null, servers: [{ type: "VIP" }] } }],
    [`${ENDPOINT}.check.customStr`, { endpoint: { check: { customStr: "check addr 10.0.0.1" } } }],
    [`${ENDPOINT}.address`, { endpoint: { address: "10.0.0.1" } }],
    [`${FRONTEND}.certificates`, { frontend: { certificates: ["$AUTOCERT"] } }],
    [`${FRONTEND}.redirectToHttps`, { frontend: { protocol: "HTTPS", redirectToHttps: {} } }],
    [`${FRONTEND}.redirectToHttps.except[0]`, { frontend: { redirectToHttps: { except: [{}] } } }],
    [`${FRONTEND}.linkBackend.map[0]`, { frontend: { linkBackend: { map: [{ backend: "shop" }] } } }],
    ["haproxy.stats.bindPort", { haproxy: { stats: { bindPort: 8000 } } }],
    ["haproxy.stats.bindAddress", { haproxy: { stats: { bindAddress: "public", bindPort: 8001 } } }],
    ["apiVersion", { pool: { apiVersion: "V3" } }],
  ];
  for (const [at, parts] of WARNINGS) {
    it(`accepts ${JSON.stringify(parts)} with a warning`, () => {
      const { errors, warnings } = reviewDefinition(samplePool(parts));
      expect([errors, warnings.map((warning) => warning.at)]).to.deep.equal([[], [at]]);
    });
  }

  const ACCESS_RULES: readonly (readonly [at: string, PoolParts])[] = [
    [`${FRONTEND}.miscStrs[1]`, { frontend: { miscStrs: ["timeout client 1m", READS_FILE] } }],
    [`${FRONTEND}.bindModifier`, { frontend: { protocol: "HTTPS", bindModifier: "verify required ca-file /ca.pem" } }],
    [`${BACKEND}.miscStrs[0]`, { backend: { miscStrs: [READS_FILE] } }],
    [`${ENDPOINT}.miscStr`, { endpoint: { miscStr: "ssl verify required ca-file /ca.pem" } }],
  ];
  for (const [at, parts] of ACCESS_RULES) {
    it(`rejects raw text in ${at} unless it is trusted`, () => {
      const { document, errors } = reviewDefinition(samplePool(parts));
      expect([document, errors.map((error) => error.at)]).to.deep.equal([undefined, [at]]);
      expect(errors[0]?.remedy).to.contain("l7_templates");
      expect(reviewDefinition(samplePool(parts), { templates: true }).errors).to.deep.equal([]);
    });
  }

  it("warns about a missing certificate", () => {
    const pool = samplePool({ frontend: { protocol: "HTTPS", certificates: ["$AUTOCERT", "$SECRETS/shop"] } });
    expect(reviewDefinition(pool, { certificate: () => undefined }).warnings.map(formatRemark)).to.deep.equal([
      `${FRONTEND}.certificates[1]: certificate shop not found; save it as shop.pem in the l7_certificates directory`,
    ]);
  });

  it("returns an error for values that are not definitions", () => {
    for (const value of [null, 7, "web", [], {}, { name: "web" }])
      expect(reviewDefinition(value).errors).to.have.length(1);
  });

  it("accepts the definitions in lists and containers", () => {
    const pool = samplePool();
    const container = { apiVersion: "V1", name: "web", v1: pool, v2: null };
    expect(unwrapDefinitions(pool)).to.deep.equal([pool]);
    expect(unwrapDefinitions({ v2: pool })).to.deep.equal([pool]);
    expect(unwrapDefinitions({ pools: [pool, container] })).to.deep.equal([pool, { apiVersion: "V1", ...pool }]);
  });
});
