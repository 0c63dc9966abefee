import { expect } from "chai";
import { FactView } from "../../../../facts/view.ts";
import { extractL7Labels, MORE_LABELS } from "../../../../inventory/l7-labels.ts";
import { assemble } from "../../../../l7lb/marathon-lb/assemble.ts";
import { LABELS, TEMPLATES } from "../../../../l7lb/marathon-lb/compatibility.ts";
import type { Labels } from "../../../../l7lb/marathon-lb/port.ts";
import { LabelTable } from "../../../../l7lb/marathon-lb/table.ts";
import { PORT_TEMPLATES } from "../../../../l7lb/marathon-lb/templates/catalog.ts";
import { restrictsStatistics } from "../../../../l7lb/marathon-lb/templates/global.ts";
import { translateLine } from "../../../../l7lb/marathon-lb/templates/legacy.ts";
import { parseLine, splitLines } from "../../../../l7lb/marathon-lb/templates/line.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { HASH } from "../../../support/l7lb/l7-questions.ts";

const SHARED = { http: 80, https: 443, application: 9091, reservedPorts: [], tls: { list: "/list" } };
const WEB = { VHOST: "shop.example", PORT: "10001" };

interface Options {
  readonly templates?: boolean;
  readonly defaults?: Labels;
  readonly protocol?: string;
}

/** Passes each application's labels through a task fact. Short names get the prefix `HAPROXY_0_`. */
function build(apps: Labels | readonly Labels[], { templates = false, defaults, protocol }: Options = {}) {
  const view = new FactView();
  let labelsOfFirst: Labels = {};
  for (const [index, labels] of [apps].flat().entries()) {
    const named = Object.entries(labels).map(([name, text]) => {
      return [/^(?:HA|edgelb)/i.test(name) ? name : `HAPROXY_0_${name}`, text] as const;
    });
    const l7 = extractL7Labels([["HAPROXY_GROUP", "external"], ...named]);
    if (index === 0) labelsOfFirst = l7?.values ?? {};
    const ports = [{ protocol: "tcp" as const, container: 8000 + index, vips: [] }];
    const task = sampleTask({ id: `task${index}`, name: `app${index}`, ports, ...(l7 && { l7 }) });
    view.apply([{ type: "put", fact: taskFact("n1", task) }]);
  }
  const check = { portIndex: 0, intervalSeconds: 2, timeoutSeconds: 1, maxConsecutiveFailures: 3 };
  const table = new LabelTable({
    groups: ["external"],
    strict: false,
    templates,
    addresses: [],
    standalone: defaults && {
      login: {},
      requiresHealthResults: false,
      assignedPorts: undefined,
      ownApplication: undefined,
      templates: defaults,
    },
    definitionOf: () =>
      protocol === undefined
        ? undefined
        : { servicePorts: [0], checks: [{ ...check, protocol }], labels: labelsOfFirst, instances: 1, scaledAt: 0 },
    shared: () => SHARED,
    certificate: (name) => (name === "own.pem" ? "/own.pem" : undefined),
  });
  table.begin(view.snapshot());
  const { pool } = table.assembled();
  const problems = [...table.problems()];
  return {
    table,
    pool,
    backend: [...pool.backends.values()][0],
    problems,
    reports: problems.map(({ label, isNote }) => `${isNote ? "note" : "problem"} ${label}`),
  };
}

describe("a misspelled label", () => {
  it("closes the port and is reported if it would restrict access", () => {
    const names = [
      ...[
        "ATUH",
        "PAHT",
        "BASIC_AUTH",
        "ALLOWED_NETWORKS",
        "BIND_ADDRESS",
        "CLIENT_CERT",
        "REDIRECT_HTTPS",
        "RATELIMIT",
      ],
      ...["HAPROXY_AUTH", "HAPROXY_1_AUTH", "HAPROXY_00_AUTH", "HAPROXY_O_PATH", "HAPROXY_{n}_PATH", "HAPROXY0_AUTH"],
      ...["haproxy.0.auth", "HAPORXY_0_AUTH", "HA_PROXY_0_PATH", "AUTH ", "DISABLED"],
    ];
    const others = [{ ENABLE: "false" }, { BACKEND_HTTP_OPTION: "http-request deny" }];
    const autoPool = { "edgelb.expose": "true", "edgelb.a.frontend.rule": "pathBeg:/a" };
    for (const labels of [
      ...[...names.map((name) => ({ [name]: "true" })), ...others].map((each) => ({ ...WEB, ...each })),
      autoPool,
    ]) {
      const { backend, reports } = build(labels);
      expect(backend, JSON.stringify(labels)).to.equal(undefined);
      expect(reports.join()).to.match(/^problem [^,]+$/);
    }
  });

  it("leaves the port open otherwise", () => {
    const cases: Labels[] = [
      { ENABLE: "true" },
      { PROT: "1" },
      { HAPROXY_1_PATH: "/" },
      { PATH: "/a", HAPROXY_1_PATH: "/b" },
      { "haproxy.path": "/a" },
    ];
    for (const labels of cases)
      expect(build({ ...WEB, ...labels }).backend, JSON.stringify(labels)).not.to.equal(undefined);
  });
});

describe("the application ID port", () => {
  it("is closed if it has no Marathon application to serve", () => {
    const ports = [true, false].map((isMarathon) => {
      const services = build(WEB)
        .table.services()
        .map((service) => ({ ...service, isMarathon }));
      return assemble(services, SHARED).pool.frontends.map(({ port }) => port);
    });
    expect(ports).to.deep.equal([
      [80, 443, 9091, 10_001],
      [80, 443, 10_001],
    ]);
  });

  it("has no default backend that PATH restricts", () => {
    const { frontends } = build({ ...WEB, PORT: "80", PATH: "/a" }).pool;
    expect(frontends.find(({ port }) => port === 9091)).not.to.have.property("fallback");
  });
});

describe("label reports", () => {
  const CASES: readonly (readonly [title: string, labels: Labels, report: string, text: string])[] = [
    ["a misspelled label", { ...WEB, STIKY: "true" }, "note HAPROXY_0_STIKY", "mean HAPROXY_0_STICKY?"],
    ["a label in lower case", { ...WEB, path: "/a" }, "problem HAPROXY_0_path", "mean HAPROXY_0_PATH?"],
    ["a missing index", { ...WEB, HAPROXY_MODE: "http" }, "note HAPROXY_MODE", "mean HAPROXY_0_MODE?"],
    ["a misspelled access label", { ...WEB, AUTHH: "a:b:c" }, "problem HAPROXY_0_AUTHH", "mean HAPROXY_0_AUTH?"],
    ["a missing port", { ...WEB, HAPROXY_2_VHOST: "a.example" }, "note HAPROXY_2_VHOST", "has 1 port"],
    ["a path without a hostname", { PORT: "1", MODE: "http", PATH: "/a" }, "note HAPROXY_0_PATH", "without a hostname"],
    ["an HTTP label in TCP mode", { PORT: "1", STICKY: "true" }, "note HAPROXY_0_STICKY", "TCP mode"],
    ["a TCP service without a port", { MODE: "tcp" }, "problem HAPROXY_0_PORT", "no service port"],
    ["a port without labels", {}, "note HAPROXY_0_PORT", "no service port"],
    ["an empty group", { ...WEB, HAPROXY_GROUP: "" }, "note HAPROXY_GROUP", "not served"],
    ["an oversized group", { ...WEB, HAPROXY_GROUP: "x".repeat(2000) }, "problem HAPROXY_GROUP", "too long"],
    ["a global template", { ...WEB, HTTP_FRONTEND_HEAD: "x" }, "note HAPROXY_0_HTTP_FRONTEND_HEAD", "environment"],
    ["an unused template", { ...WEB, BACKEND_HSTS_OPTIONS: "x" }, "note HAPROXY_0_BACKEND_HSTS_OPTIONS", "no effect"],
    ["authentication on every port", { ...WEB, AUTH: `r:u:${HASH}` }, "note HAPROXY_0_AUTH", "service port"],
    ["a bind address on the shared port", { ...WEB, PORT: "80", BIND_ADDR: "::1" }, "problem HAPROXY_0_PORT", "used"],
  ];
  for (const [title, labels, report, text] of CASES) {
    it(`describe ${title}`, () => {
      const { reports, problems } = build(labels);
      expect(reports).to.deep.equal([report]);
      expect(JSON.stringify(problems)).to.include(text);
    });
  }

  it("describe a port conflict between different forms of an address, without internal fields", () => {
    for (const addresses of [
      ["::1", "0:0::1"],
      ["0.0.0.0", "192.0.2.1"],
      ["192.0.2.1", "::"],
    ]) {
      const { problems } = build(addresses.map((BIND_ADDR) => ({ PORT: "1", BIND_ADDR })));
      expect(problems.map(Object.keys), addresses.join()).to.deep.equal([
        ["application", "label", "problem", "remedy"],
      ]);
    }
    expect(build(["0.0.0.0", "::1"].map((BIND_ADDR) => ({ PORT: "1", BIND_ADDR }))).problems).to.deep.equal([]);
    expect(build({ ...WEB, PORT: "80" }).problems[0]).to.have.keys(
      "application",
      "label",
      "problem",
      "remedy",
      "isNote",
    );
  });

  it("describe a restricted application that cannot be the default backend", () => {
    const HTTPS_FRONTEND_ACL = "use_backend {backend} if {{ ssl_fc_sni {hostname} }} {{ src 10.0.0.0/8 }}";
    for (const labels of [{ HTTPS_FRONTEND_ACL }, { HTTP_FRONTEND_APPID_ACL: "" }, { BIND_OPTIONS: "accept-proxy" }]) {
      const { pool, reports } = build({ ...WEB, PORT: "80", ...labels }, { templates: true });
      expect(pool.frontends.flatMap(({ fallback }) => fallback ?? [])).to.deep.equal([]);
      expect(reports).to.deep.equal(["problem HAPROXY_0_PORT"]);
    }
  });

  it("cover an application whose only port is closed", () => {
    expect(build({ ...WEB, AUTH: "x", STIKY: "y" }).reports).to.deep.equal([
      "problem HAPROXY_0_AUTH",
      "note HAPROXY_0_STIKY",
    ]);
  });

  it("skip the applications of other groups", () => {
    expect(build({ HAPROXY_GROUP: "internal", STIKY: "y" }).reports).to.deep.equal([]);
  });

  it("close every port if the names of some labels are lost", () => {
    const many = Object.fromEntries(Array.from({ length: 200 }, (_, index) => [`HAPROXY_9${index}_MODE`, "tcp"]));
    const { backend, reports } = build({ ...WEB, ...many });
    expect(backend).to.equal(undefined);
    expect(reports).to.include("problem HAPROXY_GROUP").and.not.include(`note ${MORE_LABELS}`);
  });

  it("name the route that marathon-lb would select", () => {
    const { problems } = build(["/a", "/a/b", "/a"].map((PATH) => ({ VHOST: "shop.example", PATH })));
    expect(problems.map(({ application, isNote, problem }) => [application, isNote, problem])).to.deep.equal([
      [
        "/app1",
        true,
        "receives the requests for shop.example/a/b because its path is longer; marathon-lb sends them to /app0",
      ],
      ["/app2", true, "does not receive the requests for shop.example/a, because /app0 has precedence"],
    ]);
  });
});

describe("disabled template labels", () => {
  const CASES: readonly (readonly [name: string, text: string, closes: boolean])[] = [
    ["BACKEND_HEAD", "backend {backend}\n timeout server 5m", false],
    ["BACKEND_HTTP_OPTIONS", "redirect scheme https unless { ssl_fc }", false],
    ["HTTP_FRONTEND_ACL", "acl h hdr_end(host) -i {hostname}\nuse_backend {backend} if h", false],
    ["BACKEND_HTTP_OPTIONS", "option forwardfor\n\thttp-request  deny if { path /a }", true],
    ["BACKEND_HTTP_OPTIONS", `# ${"x".repeat(2000)}`, true],
    ["BACKEND_HEAD", "tcp-request content reject unless { src 10.0.0.0/8 }", true],
    ["BACKEND_SERVER_OPTIONS", "reqideny ^x", true],
    ["HTTP_FRONTEND_ACL", "use_backend {backend} if {{ hdr(x-key) abc }}", true],
    ["BACKEND_HTTP_OPTIONS", "redirect   scheme https unless { ssl_fc }", false],
    ["FRONTEND_HEAD", "frontend {backend}\n bind   *:{servicePort}\n timeout client 1h", false],
    ["HTTPS_FRONTEND_ACL", "use_backend {backend} if {{ ssl_fc_sni -i {hostname} }} # any case", false],
    ["HTTP_FRONTEND_ACL", "use_backend {backend} if LOCALHOST", true],
    ["HTTP_FRONTEND_ACL", "use_backend {backend} if METH_GET", true],
    ["HTTPS_FRONTEND_ACL", "use_backend {backend} if {{ ssl_fc_sni {hostname} }} defined_elsewhere", true],
    ["HTTP_FRONTEND_ACL", "acl host_{cleanedUpHostname} hdr(host) -i {hostname}", true],
    ["FRONTEND_BACKEND_GLUE", "timeout client 1h", true],
    ["FRONTEND_BACKEND_GLUE", "acl in src 10.0.0.0/8\nuse_backend {backend} if in", true],
    ["FRONTEND_HEAD", "frontend {backend}\n bind 127.0.0.1:{servicePort}", true],
    ["FRONTEND_HEAD", "frontend {backend}\n bind *:{servicePort} ssl crt own.pem", true],
  ];
  for (const [name, text, closes] of CASES) {
    it(`${closes ? "close" : "keep"} the port for ${name}=${JSON.stringify(text.slice(0, 60))}`, () => {
      const { backend, reports } = build({ ...WEB, [name]: text });
      expect([backend === undefined, reports]).to.deep.equal([closes, [`problem HAPROXY_0_${name}`]]);
    });
  }

  it("close the port if they replace an access rule, without quoting it", () => {
    const { backend, problems } = build({ ...WEB, AUTH: `r:u:${HASH}`, USERLIST_HEAD: `user b password ${HASH}` });
    expect(backend).to.equal(undefined);
    expect(JSON.stringify(problems)).not.to.include(HASH.slice(8));
  });

  it("cannot add configuration through the operator's templates", () => {
    const defaults = { HAPROXY_HTTP_BACKEND_REDIR: 'redirect location "{redirpath}"' };
    for (const path of ["/$HOME", "/%[env(HOME)]", "/'"]) {
      const { backend, reports } = build({ ...WEB, HTTP_BACKEND_REDIR: path }, { defaults });
      expect([backend, reports]).to.deep.equal([undefined, ["problem HAPROXY_HTTP_BACKEND_REDIR"]]);
    }
  });
});

describe("template labels", () => {
  const on = { templates: true };

  it("can name servers by hostname, beside the tasks", () => {
    const BACKEND_SERVER_OPTIONS = [
      "server {serverName} {host_ipv4}:{port} id {serverId} maxconn 5{cookieOptions}{healthCheckOptions}",
      "server spare Spare.example:443 backup resolvers dns weight 3",
    ].join("\n");
    const { backend } = build({ ...WEB, BACKEND_SERVER_OPTIONS }, { ...on, protocol: "HTTP" });
    expect(backend?.targets).to.deep.equal([
      { host: "spare.example", port: 443, weight: 3, options: "backup no-check" },
    ]);
    expect(backend?.servers.map(({ options }) => options)).to.deep.equal(["maxconn 5"]);
  });

  it("send no SNI to a TLS server unless they set it, with any HAProxy version", () => {
    const optionsOf = (more: string) =>
      build({ ...WEB, BACKEND_SERVER_OPTIONS: `server a a.example:443 ssl${more}` }, on).backend?.targets?.[0]?.options;
    expect([optionsOf(""), optionsOf(" sni str(a)")]).to.deep.equal(["ssl sni var(txn.no_sni)", "ssl sni str(a)"]);
  });

  it("replace the health check", () => {
    const labels = { ...WEB, BACKEND_HTTP_HEALTHCHECK_OPTIONS: "option httpchk GET /up HTTP/1.1\\r\\nHost:\\ www\n" };
    const { backend } = build(labels, { ...on, protocol: "HTTP" });
    expect(backend?.check?.kind).to.equal("tcp");
    expect(backend?.extra).to.deep.equal([
      "option httpchk",
      "http-check send meth GET uri /up ver HTTP/1.1 hdr Host www",
    ]);
    const unchecked = build({ ...WEB, BACKEND_SERVER_HTTP_HEALTHCHECK_OPTIONS: "" }, { ...on, protocol: "HTTP" });
    expect(unchecked.backend).to.include({ mode: "http" }).and.not.have.property("check");
  });

  it("keep their lines and escapes in a fact", () => {
    const lines = ["a 'b c'", 'd "e\\nf"'];
    const values = extractL7Labels([["HAPROXY_0_HTTPS_FRONTEND_ACL", lines.join("\r\n")]])?.values ?? {};
    expect(splitLines(values["HAPROXY_0_HTTPS_FRONTEND_ACL"] ?? "")).to.deep.equal(["a 'b c'", 'd "e\\x0af"']);
  });

  it("cannot select another backend or hide a condition in a comment", () => {
    expect(build({ ...WEB, HTTP_FRONTEND_ACL: "use_backend other" }, on).problems[0]?.problem).to.include("another");
    const { pool } = build({ ...WEB, HTTP_FRONTEND_ACL: "http-request deny # all" }, on);
    expect(pool.frontends[0]?.backendRules?.at(-1)?.lines.at(-1)).to.match(/^http-request deny if scope_\w+$/);
  });

  it("close a service port if auto pool rules would bypass their condition", () => {
    const { backend, reports } = build(
      {
        "edgelb.expose": "true",
        "edgelb.web.frontend.port": "8080",
        "edgelb.web.frontend.rules": "hostEq:shop.example",
        FRONTEND_BACKEND_GLUE: "use_backend {backend} if {{ src 10.0.0.0/8 }}",
      },
      on,
    );
    expect([backend, reports]).to.deep.equal([undefined, ["problem HAPROXY_0_FRONTEND_BACKEND_GLUE"]]);
  });

  it("report a service port template that lacks its essential line", () => {
    for (const name of ["FRONTEND_HEAD", "FRONTEND_BACKEND_GLUE"]) {
      expect(build({ ...WEB, [name]: "timeout client 30m" }, on).reports).to.deep.equal([`problem HAPROXY_0_${name}`]);
      expect(build({ ...WEB, [name]: "" }, on).reports).to.deep.equal([]);
    }
  });

  it("add no server for a disabled server line", () => {
    const labels = { ...WEB, BACKEND_SERVER_OPTIONS: "server {serverName} {host_ipv4}:{port} disabled" };
    expect(build(labels, on).backend?.servers).to.deep.equal([]);
    expect(build(labels).backend).to.equal(undefined);
    expect(build({ ...WEB, BACKEND_HEAD: "default-server disabled" }, on).backend).to.equal(undefined);
  });

  for (const [text, problem, closes] of [
    ["backend {backend}\\r\\n timeout server 5m", "in place of a line break", false],
    ["option forwardfor\\r\\nhttp-request deny", "in place of a line break", true],
    ["option forwardfor\\n http-request deny\n", "in place of a line break", true],
    ["backend {backend} mode http http-request deny", "several directives", true],
    ["balance first http-request deny", "several directives", true],
  ] as const) {
    it(`report the missing line break in ${JSON.stringify(text)}`, () => {
      const { backend, problems } = build({ ...WEB, BACKEND_HEAD: text }, on);
      expect(problems[0]?.problem).to.include(problem);
      expect(backend === undefined).to.equal(closes);
    });
  }

  it("fall back to the default lines only if they neither restrict access nor replace servers", () => {
    const hasDefaults = (labels: Labels) => build({ ...WEB, ...labels }, on).backend?.defaults !== undefined;
    const BACKEND_HEAD = "timeout server 5m";
    expect(hasDefaults({ BACKEND_HEAD })).to.equal(true);
    expect(hasDefaults({ BACKEND_HEAD, BACKEND_HTTP_OPTIONS: "http-request deny" })).to.equal(false);
    expect(hasDefaults({ BACKEND_HEAD, BACKEND_SERVER_OPTIONS: "server a a.example:1" })).to.equal(false);
  });

  it("apply to all hostnames only for ACME challenges in the standalone load balancer", () => {
    const ACME = "/.well-known/acme-challenge";
    const claims = (HTTP_FRONTEND_ACL: string, options: Options = { ...on, defaults: {} }): boolean[] => {
      const { pool, problems } = build({ ...WEB, HTTP_FRONTEND_ACL }, options);
      return [JSON.stringify(pool.frontends).includes("txn.challenge"), problems.length === 0];
    };
    const route = (condition: string): string => `use_backend {backend} if ${condition}`;
    for (const test of [`path_beg ${ACME}/`, `path_beg -i ${ACME}`, `path -m beg ${ACME}/a`])
      expect(claims(route(`{ ${test} }`)), test).to.deep.equal([true, true]);
    expect(claims(route(`{ path_beg ${ACME}/ }`), on)).to.deep.equal([false, false]);
    expect(claims(route(`{ path_beg ${ACME}/ } || { path /a }`))).to.deep.equal([true, false]);
    for (const text of [
      route(`!{ path_beg ${ACME}/ }`),
      route("{ path_beg /.well-known/ }"),
      route(`{ path_beg ${ACME}/ /a }`),
      `acl a path_beg /a\nacl a path_beg ${ACME}/\n${route("a")}`,
      `http-request set-path /admin if { path_beg ${ACME}/ }`,
    ])
      expect(claims(text), text).to.deep.equal([false, false]);
  });

  for (const [before, after] of [
    ["rspidel ^Server:.*", "http-response del-header Server"],
    [
      "rspirep ^Location:\\ http://(.*) Location:\\ https://\\1 if { ssl_fc }",
      "http-response replace-header Location '(?i)^http://(.*)' 'https://\\1' if { ssl_fc }",
    ],
    ["srvtimeout 5m", "timeout server 5m"],
  ] as const) {
    it(`translate ${before}`, () => {
      expect(translateLine(parseLine(before)).map((line) => line.join(" "))).to.deep.equal([after]);
    });
  }

  it("reject a removed directive that has no equivalent", () => {
    for (const text of ["reqrep ^A:\\ (.*) B:\\ \\1", "rspdel secret", "reqallow ^GET"])
      expect(() => translateLine(parseLine(text))).to.throw("HAProxy 2.1 removed");
  });
});

describe("global templates", () => {
  it("apply default options and report unknown ones", () => {
    const { pool, problems } = assemble([], SHARED, { HAPROXY_GLOBAL_DEFAULT_OPTIONS: "httplog, redispatch,nonsense" });
    expect(pool.defaultLines).to.deep.equal(["option httplog"]);
    expect(problems.map(({ problem }) => problem)).to.deep.equal([
      'the line "option nonsense" sets an unsupported option; the line is left out',
    ]);
  });

  it("raise the minimum TLS version", () => {
    const { pool } = assemble([], SHARED, { HAPROXY_HEAD: "global\n ssl-default-bind-options no-tlsv11 no-tlsv12\n" });
    expect(pool.globalLines).to.deep.equal(["ssl-default-bind-options ssl-min-ver TLSv1.3"]);
  });

  it("close the ports that an unapplied access rule protects", () => {
    const ports = (templates: Labels) => assemble([], SHARED, templates).pool.frontends.map(({ port }) => port);
    expect(ports({ HAPROXY_HEAD: "defaults\n http-request deny\n" })).to.deep.equal([]);
    expect(ports({ HAPROXY_HTTPS_GROUPED_FRONTEND_HEAD: "tcp-request content reject" })).to.deep.equal([80, 9091]);
    const diverting = "frontend in\n bind :80\n use_backend no if { path /a }\nbackend no\n http-request deny\n";
    expect(ports({ HAPROXY_HTTP_FRONTEND_HEAD: diverting })).to.deep.equal([443, 9091]);
  });

  it("keep a shared port open if an access rule selects a stopped application", () => {
    const template = "frontend in\n bind :80\n use_backend gone_1 if { src 10.0.0.0/8 }\n";
    const { pool, problems } = assemble([], SHARED, { HAPROXY_HTTP_FRONTEND_HEAD: template });
    expect(pool.frontends[0]?.extra).to.deep.equal(["http-request deny deny_status 503 if { src 10.0.0.0/8 }"]);
    expect(problems[0]?.problem).to.include("gone_1");
  });

  it("add a constant number of lines for each application", () => {
    const defaults = { HAPROXY_HTTPS_FRONTEND_ACL: "use_backend {backend} if {{ ssl_fc_sni -i {hostname} }}" };
    const countLines = (length: number): number | undefined => {
      const apps = Array.from({ length }, (_, index) => ({ VHOST: `app${index}.example` }));
      return build(apps, { defaults }).pool.frontends[1]?.backendRules?.flatMap(({ lines }) => lines).length;
    };
    expect(countLines(40)).to.equal(20 * (countLines(2) ?? Number.NaN));
  });

  for (const head of [
    "listen admin\n bind 127.0.0.1:9090\n stats enable\n",
    "frontend page\n bind :9090\n http-request deny unless { src 10.0.0.0/8 }\n",
    "listen other\n bind :8404\n stats enable\n stats auth a:b\n",
    "listen stats bind :9090 stats enable stats auth a:b",
    "defaults\n stats auth a:b\nlisten stats\n bind :9090\n stats enable\n",
  ]) {
    it(`protect only the statistics for ${JSON.stringify(head)}`, () => {
      const { pool, problems } = assemble([], SHARED, { HAPROXY_HEAD: head });
      expect([restrictsStatistics({ HAPROXY_HEAD: head }), pool.frontends.length]).to.deep.equal([true, 3]);
      expect(JSON.stringify(problems)).to.include("only on loopback");
    });
  }

  it("detect a protected statistics page without quoting its password", () => {
    const templates = { HAPROXY_HEAD: "listen stats\n bind 0.0.0.0:9090\n stats auth ann:sesame\n" };
    expect(restrictsStatistics(templates)).to.equal(true);
    expect(restrictsStatistics({ HAPROXY_HEAD: "listen stats\n bind 0.0.0.0:9090\n stats enable\n" })).to.equal(false);
    expect(JSON.stringify(assemble([], SHARED, templates).problems))
      .to.include("stats auth")
      .and.not.include("sesame");
  });
});

describe("the compatibility lists", () => {
  /** A value for each label that changes the pool. */
  const VALUES: Labels = {
    ...{
      GROUP: "other",
      ENABLED: "false",
      VHOST: "b.example",
      PATH: "/a",
      BACKEND_WEIGHT: "2",
      PORT: "2",
      MODE: "tcp",
    },
    ...{ BIND_ADDR: "::1", BIND_OPTIONS: "tfo", BALANCE: "first", STICKY: "true", REDIRECT_TO_HTTPS: "true" },
    ...{ USE_HSTS: "true", SSL_CERT: "own.pem", AUTH: `r:u:${HASH}`, BACKEND_NETWORK_ALLOWED_ACL: "10.0.0.0/8" },
    ...{ HTTP_BACKEND_PROXYPASS_PATH: "/a", HTTP_BACKEND_REVPROXY_PATH: "/a", HTTP_BACKEND_REDIR: "/a" },
  };
  const pick = (...names: string[]): Labels => Object.fromEntries(names.map((name) => [name, VALUES[name] ?? ""]));

  it("have all of marathon-lb's 20 port labels and 53 templates", () => {
    expect(LABELS.filter(({ name }) => name.includes("{n}"))).to.have.length(20);
    expect(new Set(TEMPLATES.map(({ name }) => name)).size).to.equal(53);
  });

  it("list port labels that change the pool", () => {
    const names = LABELS.flatMap(({ name }) => /^HAPROXY_\{n\}_(.*)/.exec(name)?.[1] ?? []);
    const ineffective = names.filter((name) => Bun.deepEquals(build({ ...WEB, ...pick(name) }).pool, build(WEB).pool));
    // This label needs a second port; the recorded cases cover it.
    expect(ineffective).to.deep.equal(["BACKEND_HEALTHCHECK_PORT_INDEX"]);
  });

  it("list templates that change the pool, or are reported", () => {
    const all = pick("STICKY", "USE_HSTS", "BACKEND_NETWORK_ALLOWED_ACL", ...Object.keys(VALUES).slice(-3));
    const routing = [{}, pick("PATH")].flatMap((path) =>
      [{}, pick("AUTH"), pick("REDIRECT_TO_HTTPS")].flatMap((more) =>
        ["a.example", "a.example,b.example"].map((VHOST) => ({ ...WEB, VHOST, ...path, ...more })),
      ),
    );
    const bases: Labels[] = [{ ...WEB, ...all }, { ...WEB, ...all, MODE: "tcp" }, ...routing];
    const pools = bases.map((base) => build(base, { defaults: {}, protocol: "HTTP" }).pool);
    for (const { name, support } of TEMPLATES) {
      const variable = name.replace("{n}_", "");
      const text = /TCP_HEALTHCHECK_OPTIONS|^HAPROXY_HEAD/.test(variable) ? "defaults\n retries 1" : "";
      const defaults = { [variable]: variable === "HAPROXY_HEAD" ? text : text.replace("defaults\n", "") };
      const changes = bases.some((base, index) => {
        return !Bun.deepEquals(build(base, { defaults, protocol: "HTTP" }).pool, pools[index]);
      });
      const isReported = assemble([], SHARED, defaults).problems.some(({ label }) => label === variable);
      expect(support === "applied" || support === "differs" ? changes : isReported, name).to.equal(true);
    }
  });

  it("accept every default template as a label, even if template labels are disabled", () => {
    for (const [name, lines] of Object.entries(PORT_TEMPLATES)) {
      const { pool, reports } = build({ ...WEB, [name]: `\n${lines.map((line) => `  ${line}\n`).join("")}` });
      expect([pool, reports.filter((report) => report.startsWith("problem"))], name).to.deep.equal([
        build(WEB).pool,
        [],
      ]);
    }
  });
});
