import { expect } from "chai";
import { listDocumentEntries, writePool } from "../../api/pools.ts";
import { createSelfSigned } from "../../l7lb/tls/make.ts";
import { freePort } from "../support/free-port.ts";
import { L7Balancer } from "../support/l7-balancer.ts";
import { eventuallyEquals } from "../support/lab.ts";
import { describePeer } from "../support/peer-needs.ts";
import { createPoolState } from "../support/pool-api.ts";
import { HANG_MS } from "../support/wait.ts";

// One pool for each kind of example in the Edge-LB 1.5 manual. The weighted example is in l7-pools.test.ts.

const backend = (app: string, more: object = {}) => ({
  name: app,
  protocol: "HTTP",
  services: [{ marathon: { serviceID: `/${app}` }, endpoint: { portName: "http" } }],
  ...more,
});
const TO_SHOP = { defaultBackend: "shop" };

/** Columns: fromPath, toPath, the requested path and the path that the task receives. */
const REWRITES = [
  ["/old", "", "/old", "/"],
  ["/old", "/", "/old/", "/"],
  ["/old", "/", "/old/a/b.html", "/a/b.html"],
  ["/old/", "", "/old", "/old"],
  ["/old/", "", "/old/", "/"],
  ["/old", "/new", "/old", "/new"],
  ["/old", "/new", "/old/", "/new/"],
  ["/old/", "/new/", "/old/b.html", "/new/b.html"],
] as const;

describePeer("layer 7: pool examples from the Edge-LB manual", { programs: ["haproxy", "curl"] }, () => {
  const balancer = new L7Balancer();
  const state = createPoolState(balancer.source);
  const serve = (name: string, more: object = {}) =>
    balancer.serve(name, {}, ({ url }, response) => void response.end(`${name} ${url}`), more);

  async function create(frontend: object, backends: readonly object[], more: object = {}): Promise<number> {
    const bindPort = await freePort();
    const frontends = [{ bindAddress: "127.0.0.1", bindPort, protocol: "HTTP", linkBackend: TO_SHOP, ...frontend }];
    const haproxy = { stats: { bindPort: 9099 }, frontends, backends };
    const pool = { apiVersion: "V2", name: `pool-${bindPort}`, count: 1, haproxy, ...more };
    await writePool(state, { action: "create", pool });
    return bindPort;
  }
  const answers = (url: string, wanted: string, ...options: string[]) =>
    eventuallyEquals(
      HANG_MS,
      () => Bun.$`curl -sS --noproxy '*' --connect-to ::127.0.0.1: ${options} ${url} 2>&1`.nothrow().text(),
      wanted,
    );
  /** Issues a certificate and returns the options that make curl trust it. */
  async function certify(file: string, name: string): Promise<string[]> {
    const path = `${balancer.certificates}/${file}.pem`;
    await Bun.write(path, createSelfSigned(name, Date.now()));
    return ["--cacert", path];
  }

  before(async () => {
    for (const name of ["shop", "wiki"]) await serve(name);
    await balancer.start();
  });
  after(() => balancer.stop());

  it("an application selected by port name, in an internal pool on a virtual network", async () => {
    const port = await create({}, [backend("shop")], { role: "*", virtualNetworks: [{ name: "dcos", labels: {} }] });
    await answers(`http://any.example:${port}/a`, "shop /a");
  });

  it("path-based routing and rewriting", async () => {
    const map = REWRITES.map((_, index) => ({ hostEq: `r${index}.example`, pathBeg: "/old", backend: `r${index}` }));
    const rewriting = REWRITES.map(([fromPath, toPath], index) =>
      backend("wiki", { name: `r${index}`, rewriteHttp: { path: { fromPath, toPath } } }),
    );
    const port = await create({ linkBackend: { ...TO_SHOP, map } }, [backend("shop"), ...rewriting]);
    await answers(`http://r0.example:${port}/other`, "shop /other");
    for (const [index, [, , requested, seen]] of REWRITES.entries()) {
      await answers(`http://r${index}.example:${port}${requested}`, `wiki ${seen}`);
    }
  });

  it("a fixed address", async () => {
    const services = [{ endpoint: { type: "ADDRESS", address: "127.0.0.1", port: await serve("fixed") } }];
    await answers(`http://any.example:${await create({}, [backend("shop", { services })])}/`, "fixed /");
  });

  it("TCP to another framework's tasks, selected by pattern and port number", async () => {
    const port = await serve("queue-0", { framework: { id: "F9", name: "queues" } });
    const services = [{ mesos: { frameworkName: "queues", taskNamePattern: "^queue-" }, endpoint: { port } }];
    const bound = await create({ protocol: "TCP" }, [backend("shop", { protocol: "TCP", services })]);
    await answers(`http://any.example:${bound}/`, "queue-0 /");
  });

  it("SNI routing with certificates added after the pool", async () => {
    const map = [
      { hostEq: "shop.example", backend: "shop" },
      { hostReg: "[.]wiki[.]example$", backend: "wiki" },
    ];
    const frontend = { protocol: "TLS", certificates: ["$SECRETS/one", "$SECRETS/two"], linkBackend: { map } };
    const port = await create(frontend, [backend("shop"), backend("wiki")], {
      secrets: [{ secret: "a", file: "one" }],
    });
    const [one, two] = [await certify("one", "shop.example"), await certify("two", "en.wiki.example")];
    await answers(`https://shop.example:${port}/`, "shop /", ...one);
    await answers(`https://en.wiki.example:${port}/`, "wiki /", ...two);
  });

  it("a self-signed certificate", async () => {
    const frontend = { protocol: "HTTPS", certificates: ["$AUTOCERT"] };
    const port = await create(frontend, [backend("shop")], { autoCertificate: true });
    await answers(`https://any.example:${port}/`, "shop /", "--insecure");
  });

  it("a certificate in an environment variable, whose key is not stored", async () => {
    const environmentVariables = { ELB_FILE_SITE: createSelfSigned("site.example", Date.now()) };
    const frontend = { protocol: "HTTPS", certificates: ["$ENVFILE/ELB_FILE_SITE"] };
    const port = await create(frontend, [backend("shop")], { environmentVariables });
    expect(JSON.stringify(listDocumentEntries(state)))
      .to.include("$ENVFILE")
      .and.not.include("PRIVATE KEY");
    await answers(`https://site.example:${port}/`, "shop /", ...(await certify("ELB_FILE_SITE", "site.example")));
  });

  it("auto pool labels, where an unsupported rule matches no requests", async () => {
    const exposed = (labels: object) => ({
      l7: { values: { "edgelb.expose": "true", "edgelb.template": "external", ...labels } },
    });
    await serve("greedy", exposed({ "edgelb.a.frontend.rules": "hostReg:^greedy" }));
    await serve(
      "auto",
      exposed({
        "edgelb.a.frontend.certificates": "$AUTOCERT",
        "edgelb.a.frontend.rules": "hostEq:auto.example|pathBeg:/out",
        "edgelb.a.backend.rewriteHttp.path": "/out:/in",
      }),
    );
    await answers(`https://auto.example:${balancer.https}/out/a`, "auto /in/a", "--insecure");
    await answers(`http://other.example:${balancer.http}/`, "503", "-o", "/dev/null", "-w", "%{http_code}");
  });
});
