import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { inspectConfig } from "../../../../agent/config/config.ts";
import { SCHEMA } from "../../../../cli/features.ts";
import { assessHostname, indexObservation, planHostname } from "../../../../cli/publish/hostnames.ts";
import { listInstalledNames } from "../../../../l7lb/agent/certificate-files.ts";
import type { LocalCertificate } from "../../../../l7lb/api/certificate-query.ts";
import type { PoolEntry } from "../../../../l7lb/api/l7.ts";
import type { ServerEntry } from "../../../../l7lb/report.ts";
import { createSelfSigned } from "../../../../l7lb/tls/make.ts";

const SHOP = "shop.example.com";
const SERVER: ServerEntry = { task: "shop", ip: "10.240.1.2", port: 80, weight: 1, haproxy: "ok" };
const ISSUED: LocalCertificate = { name: SHOP, source: "acme", state: "valid" };

function assess(hostname: string, certificates: LocalCertificate[], file: object = {}, server = SERVER): string {
  const text = JSON.stringify({ l7_acme: "staging", ...file });
  const { config } = inspectConfig(SCHEMA, { text, file: "config.json", env: {} });
  const backends = [{ name: "shop", mode: "http", reachedBy: [`${hostname}/cart`], servers: [server] }];
  const pool: Pick<PoolEntry, "backends" | "problems"> = { backends, problems: [] };
  const { state, url } = assessHostname(
    { hostname, applications: ["/shop"] },
    indexObservation(pool, certificates),
    config,
  );
  return `${state} ${url}`;
}

describe("the state of a published hostname", () => {
  it("is pending until the certificate is issued and a task is in service", () => {
    expect(assess(SHOP, [])).to.equal(`pending https://${SHOP}/`);
    expect(assess(SHOP, [{ ...ISSUED, state: "ordering" }])).to.equal(`pending https://${SHOP}/`);
    expect(assess(SHOP, [ISSUED], {}, { ...SERVER, weight: 0 })).to.equal(`pending https://${SHOP}/`);
    expect(assess(SHOP, [ISSUED], { l7_https_port: 8443 })).to.equal(`serving https://${SHOP}:8443/`);
  });

  it("counts an installed wildcard certificate", () => {
    const installed = { name: "*.example.com", source: "file", state: "valid" } as const;
    expect(assess(SHOP, [{ ...ISSUED, state: "unused" }, installed])).to.equal(`serving https://${SHOP}/`);
  });

  it("is found without reading the backends and certificates of other hostnames", () => {
    const { config } = inspectConfig(SCHEMA, { text: "{}", file: "config.json", env: {} });
    const countReads = (count: number): number => {
      let reads = 0;
      const watch = <T extends object>(object: T): T =>
        new Proxy(object, { get: (target, field) => ++reads && Reflect.get(target, field) });
      const names = Array.from({ length: count }, (_, index) => `site${index}.example.com`);
      const backends = names.map((name) => watch({ name, mode: "http", reachedBy: [name], servers: [SERVER] }));
      const certificates = names.map((name) => watch({ ...ISSUED, name }));
      const observation = indexObservation({ backends, problems: [] }, certificates);
      for (const hostname of names)
        expect(assessHostname({ hostname, applications: [] }, observation, config).state).to.equal("serving");
      return reads;
    };
    expect(countReads(100)).to.equal(10 * countReads(10));
  });

  it("does not wait for a certificate that no node orders", () => {
    expect(assess("shop", [{ name: "shop", source: "none", state: "missing" }])).to.equal("http-only http://shop/");
    expect(assess("*", [])).to.equal("http-only http://*/");
    expect(assess(SHOP, [], { l7_https_port: 0 })).to.equal(`http-only http://${SHOP}/`);
  });
});

describe("the URL of a planned hostname", () => {
  let directory: string;
  before(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-publish-"));
    writeFileSync(join(directory, "site.pem"), createSelfSigned("*.example.com", Date.now()));
  });
  after(() => rmSync(directory, { recursive: true }));

  function plan(hostname: string, file: object = {}): string {
    const text = JSON.stringify({ l7_certificates: directory, ...file });
    const { config } = inspectConfig(SCHEMA, { text, file: "config.json", env: {} });
    return planHostname(hostname, new Set(listInstalledNames(config)), config).url;
  }

  it("uses HTTPS if an installed or an automatic certificate covers the name", () => {
    expect(plan(SHOP)).to.equal(`https://${SHOP}/`);
    expect(plan("example.org", { l7_acme: "staging" })).to.equal("https://example.org/");
  });

  it("uses HTTP otherwise", () => {
    expect(plan("example.org")).to.equal("http://example.org/");
    expect(plan(SHOP, { l7_certificates: join(directory, "absent") })).to.equal(`http://${SHOP}/`);
    expect(plan(SHOP, { l7_https_port: 0 })).to.equal(`http://${SHOP}/`);
    expect(plan("*", { l7_acme: "staging" })).to.equal("http://*/");
  });
});
