import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import * as fc from "fast-check";
import { FactView } from "../../facts/view.ts";
import { extractL7Labels } from "../../inventory/l7-labels.ts";
import { buildConfig, renderConfigFile } from "../../l7lb/config.ts";
import { type HaproxyEnvironment, MAPS, mapFile } from "../../l7lb/environment.ts";
import { LabelTable } from "../../l7lb/marathon-lb/table.ts";
import { buildMaps, renderMap } from "../../l7lb/routes.ts";
import { planSlots } from "../../l7lb/slots.ts";
import { sampleTask, taskFact } from "../support/cluster/facts.ts";
import { describePeer } from "../support/machine/needs.ts";

const HASH = "$5$Zx3$9sPHtjS.iEl8iY.M//s.Ew6jugDJredMO755MPmxbp0";
/** A valid value for each label. The test adds random text alongside, before or after it. */
const GOOD: Readonly<Record<string, string>> = {
  VHOST: "a.example",
  PATH: "/a",
  PORT: "10001",
  MODE: "http",
  BALANCE: "url_param id",
  AUTH: `realm:user:${HASH}`,
  BACKEND_NETWORK_ALLOWED_ACL: "10.0.0.0/8",
  BACKEND_WEIGHT: "3",
  BIND_ADDR: "127.0.0.1",
  BIND_OPTIONS: "ssl-min-ver TLSv1.2",
  SSL_CERT: "cert.pem",
  STICKY: "true",
  HTTP_BACKEND_PROXYPASS_PATH: "/a",
  HTTP_BACKEND_REVPROXY_PATH: "/a",
  HTTP_BACKEND_REDIR: "/a",
  USE_HSTS: "true",
  REDIRECT_TO_HTTPS: "true",
  BACKEND_HEAD: "backend x",
};
const SIGNS = [
  "'",
  '"',
  "\\",
  "#",
  "%",
  "%[",
  "]",
  "$HOME",
  "$\u007bHOME}",
  ";",
  "\n",
  "\r",
  "\t",
  " ",
  "{",
  "}",
  "(",
  ")",
  "-f",
  "*",
  "`",
];
const WORDS = [
  "server evil 192.0.2.1:1",
  "backend evil",
  "listen evil",
  "global",
  "bind :1",
  "use_backend evil",
  "<<",
  "!",
];
const bit = fc.oneof(
  fc.constantFrom(...SIGNS),
  fc.constantFrom(...WORDS),
  fc.string({ maxLength: 5, unit: "grapheme" }),
);
const hostileText = fc.array(bit, { maxLength: 6 }).map((parts) => parts.join(""));
const value = (good: string) => {
  const around = fc.tuple(fc.constantFrom("", good), hostileText, fc.constantFrom("", good));
  return fc.oneof(
    { weight: 2, arbitrary: fc.constant(good) },
    { weight: 1, arbitrary: around.map((all) => all.join("")) },
  );
};
const labels = fc.record(Object.fromEntries(Object.entries(GOOD).map(([name, good]) => [name, value(good)])), {
  requiredKeys: [],
});
const application = fc.record({ name: fc.oneof(hostileText, fc.constant("web")), labels });

describePeer("layer 7: user input", { programs: ["haproxy"] }, () => {
  const directory = mkdtempSync(join(tmpdir(), "l7-text-"));
  const environment: HaproxyEnvironment = {
    config: `${directory}/haproxy.cfg`,
    maps: directory,
    runtimeSocket: `${directory}/r`,
    masterSocket: `${directory}/m`,
    user: undefined,
    ipv6: false,
  };

  before(() => {
    mkdirSync(directory, { recursive: true });
    const name = [
      "-subj",
      "/CN=a.example",
      "-nodes",
      "-days",
      "1",
      "-newkey",
      "ec",
      "-pkeyopt",
      "ec_paramgen_curve:P-256",
    ];
    const openssl = spawnSync("openssl", [
      "req",
      "-x509",
      ...name,
      "-keyout",
      `${directory}/key`,
      "-out",
      `${directory}/chain`,
    ]);
    expect(openssl.status, String(openssl.stderr)).to.equal(0);
    spawnSync("sh", ["-c", `cat ${directory}/chain ${directory}/key >${directory}/cert.pem`]);
  });
  after(() => rmSync(directory, { recursive: true, force: true }));

  it("is never interpreted as HAProxy configuration", async () => {
    await fc.assert(
      fc.property(fc.array(application, { minLength: 40, maxLength: 60 }), (applications) => {
        const text = write(applications, environment);
        const { status, stderr } = spawnSync("haproxy", ["-c", "-f", environment.config]);
        expect(status, `${stderr}${text}`).to.equal(0);
        // User input may appear only inside quotes.
        const own = text.replace(/'[^']*'/g, "");
        expect(own).not.to.match(/(?:^|\s)(?:server|backend|listen|use_backend|bind) +(?:evil|:1\b)/m);
      }),
      { numRuns: 15 },
    );
  });
});

function write(
  applications: readonly { name: string; labels: Readonly<Record<string, string | undefined>> }[],
  environment: HaproxyEnvironment,
): string {
  const view = new FactView();
  for (const [index, { name, labels }] of applications.entries()) {
    const all = Object.entries(labels).map(([label, text]) => [`HAPROXY_0_${label}`, text ?? ""] as const);
    const l7 = extractL7Labels([["HAPROXY_GROUP", "external"], ...all]);
    const ports = [{ protocol: "tcp" as const, container: 1000 + index, vips: [] }];
    const task = sampleTask({ id: `task-${index}`, name: `${name}${index}`, ports, ...(l7 && { l7 }) });
    view.apply([{ type: "put", fact: taskFact("n1", task) }]);
  }
  const table = new LabelTable({
    groups: ["external"],
    strict: false,
    addresses: [],
    definitionOf: () => undefined,
    shared: () => ({ http: 80, https: 0, application: 9091, reservedPorts: [], tls: undefined }),
    certificate: (name) => (name === "cert.pem" ? `${environment.maps}/${name}` : undefined),
  });
  table.begin(view.snapshot());
  const { pool } = table.assembled();
  const slots = [...pool.backends].map(([name, { servers }]) => [name, planSlots([undefined], servers).after] as const);
  const text = renderConfigFile(
    buildConfig(pool, environment, () => 1),
    new Map(slots),
  );
  writeFileSync(environment.config, text);
  const maps = buildMaps(pool);
  for (const name of MAPS) writeFileSync(mapFile(environment, name), renderMap(maps[name]));
  return text;
}
