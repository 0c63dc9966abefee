import { expect } from "chai";
import { compile, NODE_INDEPENDENT_OPTIONS } from "../../../../l7lb/edge-lb/compile.ts";
import { readDocument } from "../../../../l7lb/edge-lb/document.ts";
import { POOL_FIELDS } from "../../../../l7lb/edge-lb/fields.ts";
import { reviewDefinition } from "../../../../l7lb/edge-lb/review.ts";
import { registeredTask, sampleTask } from "../../../support/cluster/facts.ts";
import { samplePool } from "../../../support/l7lb/l7-pool-documents.ts";

/** A definition's parts without and with a field, for a field that changes the pool. */
type Case = readonly [without: object, applied: object];

const POD = registeredTask(
  sampleTask({
    id: "shop.instance-00001000-7d0c-11ee-9a52-7f1d3c2b6a90.web",
    ports: [
      { name: "http", protocol: "tcp", container: 80, host: 31_000, vips: [] },
      { name: "admin", protocol: "tcp", container: 81, host: 31_001, vips: [] },
    ],
  }),
);

/** Builds a nested object from a path such as `a.b[].c`, and merges it into `base`. */
function withField(base: unknown, path: string, value: unknown): unknown {
  const [, key = "", isList, rest] = /^(\w+)(\[\])?(?:\.(.*))?$/.exec(path) ?? [];
  const object = { ...(base as Record<string, unknown>) };
  const [first, ...others] = isList ? ((object[key] ?? []) as unknown[]) : [object[key]];
  const child = rest === undefined ? value : withField(first, rest, value);
  return { ...object, [key]: isList ? [child, ...others] : child };
}

/** Returns the pool and the servers that a definition yields for one task. */
function observe(definition: unknown): unknown {
  const { frontends, management, backends } = compile(readDocument(definition), NODE_INDEPENDENT_OPTIONS);
  const servers = backends.map(({ backend, services }) => [
    backend,
    services.map(({ serversOf, ...settings }) => [settings, serversOf(POD, false)]),
  ]);
  return [frontends, management, servers];
}

function group(prefix: string, context: Readonly<Record<string, unknown>>, values: Readonly<Record<string, unknown>>) {
  const base = Object.entries(context).reduce(
    (pool, [path, value]) => withField(pool, path, value),
    samplePool() as unknown,
  );
  return Object.entries(values).map(([name, value]) => {
    return [`${prefix}${name}`, [base, withField(base, `${prefix}${name}`, value)] as Case] as const;
  });
}

const [F, B] = ["haproxy.frontends[].", "haproxy.backends[]."];
const [S, V1] = [`${B}services[].`, `${B}servers[].`];
const each = (names: string, value: unknown) => Object.fromEntries(names.split(" ").map((name) => [name, value]));
const SERVER_FIELDS = { miscStr: "maxconn 5", "check.enabled": false, "check.customStr": "check inter 9s" };
const BACKENDS = { "haproxy.backends": [{ name: "shop" }, { name: "wiki" }] };

/** One use of each field in Edge-LB's API specification, except for the fields in UNCOMPILED. */
const CASES = new Map([
  ...group("", { [`${F}bindPort`]: 0 }, { name: "other" }),
  ...group("haproxy.stats.", { "haproxy.stats.bindPort": 9099 }, { bindAddress: "10.0.0.1", bindPort: 9098 }),
  ...group(F, {}, { name: "a", bindAddress: "10.0.0.1", bindPort: 0, protocol: "TCP", bindModifier: "accept-proxy" }),
  ...group(F, { [`${F}protocol`]: "HTTPS" }, { certificates: ["$SECRETS/a"], miscStrs: ["maxconn 5"] }),
  ...group(`${F}redirectToHttps.except[].`, { [`${F}redirectToHttps`]: {} }, { host: "a.example", pathBeg: "/a" }),
  ...group(`${F}linkBackend.`, BACKENDS, { defaultBackend: "wiki" }),
  ...group(
    `${F}linkBackend.map[].`,
    { ...BACKENDS, [`${F}linkBackend.map[].backend`]: "shop" },
    { backend: "wiki", ...each("hostEq hostReg pathBeg pathEnd pathReg", "a") },
  ),
  ...group(
    B,
    { [`${F}linkBackend`]: {} },
    { name: "a", protocol: "TLS", balance: "uri depth 2", miscStrs: ["retries 1"] },
  ),
  ...group(`${B}customCheck.`, {}, { httpchk: true, sslHelloChk: true, miscStr: "option redis-check" }),
  ...group(`${B}customCheck.`, { [`${B}customCheck.httpchk`]: true }, { httpchkMiscStr: "HEAD /" }),
  ...group(
    `${B}rewriteHttp.`,
    { [`${B}rewriteHttp`]: { host: "a.example", path: { fromPath: "/a" }, sticky: {} } },
    {
      ...{ host: "a.example:8080", "path.fromPath": "/b", "path.toPath": "/b", "sticky.customStr": "id prefix" },
      ...each("sticky.enabled response.rewriteLocation request.forwardfor request.xForwardedPort", false),
      ...each("request.xForwardedProtoHttpsIfTls request.setHostHeader request.rewritePath", false),
    },
  ),
  ...group(`${S}marathon.`, {}, each("serviceID serviceIDPattern containerName containerNamePattern", "other")),
  ...group(`${S}mesos.`, {}, each("frameworkName frameworkNamePattern frameworkID frameworkIDPattern", "other")),
  ...group(`${S}mesos.`, {}, each("taskName taskNamePattern taskID taskIDPattern", "other")),
  ...group(
    `${S}endpoint.`,
    {},
    { type: "CONTAINER_IP", port: 81, portName: "admin", allPorts: true, ...SERVER_FIELDS },
  ),
  ...group(`${S}endpoint.`, { [`${S}endpoint`]: { type: "ADDRESS", address: "a", port: 1 } }, { address: "b" }),
  ...group(
    V1,
    { [`${B}services`]: [], [`${B}servers`]: [{ framework: { value: "marathon" }, task: { value: "app" } }] },
    {
      type: "CONTAINER_IP",
      "port.name": "admin",
      "port.all": true,
      ...each("framework.value task.value", "a"),
      ...SERVER_FIELDS,
    },
  ),
  ...group(V1, { [`${B}services`]: [], [`${V1}task.value`]: "^a" }, { "task.match": "REGEX" }),
  ...group(V1, { [`${B}services`]: [], [`${V1}framework.value`]: "^m" }, { "framework.match": "REGEX" }),
  ...group(V1, { [`${B}services`]: [], [`${V1}type`]: "VIP" }, { "port.vip": "/shop:80" }),
]);

/** The specification's remaining fields. Placement has its own tests. */
const UNCOMPILED = {
  silent: { apiVersion: "V1", role: "*", count: 2, constraints: "hostname:UNIQUE" },
  reported: {
    secrets: [{ secret: "a", file: "a" }],
    environmentVariables: { A: "b" },
    virtualNetworks: [{ name: "dcos" }],
    cloudProvider: { aws: { elbs: [] } },
  },
  "not needed": {
    ...each("cpus cpusAdminOverhead mem memAdminOverhead disk poolHealthcheckGracePeriod poolHealthcheckInterval", 1),
    ...each("namespace packageName packageVersion principal secretName type", "static"),
    ...{ poolHealthcheckMaxFail: 1, poolHealthcheckTimeout: 1, ports: [80], autoCertificate: true },
  },
};

describe("POOL_FIELDS", () => {
  const namesWith = (...levels: string[]) =>
    POOL_FIELDS.flatMap(({ name, support }) => (levels.includes(support) ? name : []));

  it("lists every field of the specification once", () => {
    expect(namesWith("applied", "differs")).to.have.members([...CASES.keys(), ...Object.keys(UNCOMPILED.silent)]);
    for (const level of ["reported", "not needed"] as const)
      expect(namesWith(level)).to.have.members(Object.keys(UNCOMPILED[level]));
  });

  for (const [name, [without, applied]] of CASES) {
    it(`applies ${name}`, () => {
      expect(observe(applied)).not.to.deep.equal(observe(without));
      const { errors, warnings } = reviewDefinition(applied);
      expect([...errors, ...warnings.filter(({ at }) => at.replaceAll("[0]", "[]") === name)]).to.deep.equal([]);
    });
  }

  it("warns about the reported fields, and has a note for the fields that are not needed", () => {
    const { errors, warnings, notes } = reviewDefinition(
      samplePool({ pool: Object.assign({}, ...Object.values(UNCOMPILED)) }),
    );
    expect(errors).to.deep.equal([]);
    expect(warnings.map(({ at }) => at)).to.have.members(namesWith("reported"));
    expect(notes.map(({ at }) => at)).to.have.members(namesWith("not needed"));
  });
});
