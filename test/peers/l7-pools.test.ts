import { expect } from "chai";
import { listDocumentEntries, writePool } from "../../l7lb/api/pools.ts";
import { freePort } from "../support/free-port.ts";
import { eachHaproxy, L7Balancer } from "../support/l7lb/l7-balancer.ts";
import { createPoolState } from "../support/l7lb/pool-api.ts";
import { describePeer } from "../support/machine/needs.ts";
import { until } from "../support/wait.ts";

for (const program of eachHaproxy()) {
  describePeer(`layer 7: Edge-LB pools (${program})`, { programs: ["haproxy"] }, () => {
    const balancer = new L7Balancer();
    const state = createPoolState(balancer.source);
    let [port, second] = [0, 0];

    const get = async (host: string, path = "/", init: RequestInit = {}) => {
      const answer = await fetch(`http://127.0.0.1:${port}${path}`, {
        redirect: "manual",
        ...init,
        headers: { host, ...init.headers },
      });
      return { status: answer.status, text: await answer.text(), headers: answer.headers };
    };
    const document = (services: readonly object[], more: object = {}) => ({
      apiVersion: "V2",
      name: "web",
      count: 1,
      role: "slave_public",
      cpus: 0.9,
      constraints: "hostname:UNIQUE",
      haproxy: {
        frontends: [
          {
            bindAddress: "127.0.0.1",
            bindPort: port,
            protocol: "HTTP",
            linkBackend: {
              defaultBackend: "shop",
              map: [
                { hostEq: "news.example", pathBeg: "/old/", backend: "wiki" },
                { hostReg: "^(www\\.)?wiki\\.example$", backend: "wiki" },
              ],
            },
          },
          {
            bindAddress: "127.0.0.1",
            bindPort: second,
            protocol: "HTTP",
            redirectToHttps: { except: [{ pathBeg: "/free" }] },
            linkBackend: { defaultBackend: "shop" },
          },
        ],
        backends: [
          { name: "shop", protocol: "HTTP", rewriteHttp: { sticky: {} }, services },
          {
            name: "wiki",
            protocol: "HTTP",
            balance: "leastconn",
            rewriteHttp: { host: "inner.example", path: { fromPath: "/old", toPath: "/" } },
            services: [{ mesos: { frameworkName: "marathon", taskNamePattern: "^wi" }, endpoint: { portName: null } }],
          },
        ],
        ...more,
      },
    });

    before(async () => {
      [port, second] = [await freePort(), await freePort()];
      for (const name of ["shop", "canary", "wiki"]) {
        await balancer.serve(
          name,
          {},
          ({ url, headers }, response) => void response.end(`${name} ${url} ${headers.host}`),
        );
      }
      await balancer.start({ l7_haproxy: program });
    });
    after(() => balancer.stop());

    it("route requests as defined", async () => {
      const services = [{ marathon: { serviceID: "/shop" }, endpoint: { type: "AUTO_IP" } }];
      const written = await writePool(state, { action: "create", pool: document(services) });
      expect(written).to.include({ name: "web", did: "created" });
      const { status } = await eventually(() => get("any.example"));
      expect(status).to.equal(200);
      expect((await eventually(() => get("news.example", "/old/page"))).text).to.equal("wiki /page inner.example");
      expect((await get("WWW.wiki.example", "/x")).text).to.equal("wiki /x inner.example");
      expect((await get("any.example", "/y")).headers.get("set-cookie")).to.match(/^dcos-net-server=/);
      const answer = await fetch(`http://127.0.0.1:${second}/a`, {
        redirect: "manual",
        headers: { host: "shop.example" },
      });
      expect([answer.status, answer.headers.get("location")]).to.deep.equal([301, "https://shop.example/a"]);
      expect((await fetch(`http://127.0.0.1:${second}/free`)).status).to.equal(200);
    });

    it("send a canary its share of traffic without a reload", async () => {
      const services = [
        { marathon: { serviceID: "/shop" }, endpoint: { miscStr: "weight 30" } },
        { marathon: { serviceID: "/canary" }, endpoint: { miscStr: "weight 10" } },
      ];
      const change = { action: "update", pool: document(services) };
      expect(await writePool(state, { ...change, dryRun: true })).to.deep.equal({
        name: "web",
        did: "nothing",
        live: ["~ services of shop"],
        reload: [],
        nodes: ["balancer.example"],
        warnings: ["role, constraints and count have no effect on nodes without l7_pool_roles: balancer.example"],
        notes: ["cpus: is not needed. A pool is a process that the agent supervises, not a Mesos task."],
      });
      await writePool(state, change);
      await eventually(async () => ({ status: (await get("x")).text.startsWith("canary") ? 200 : 503 }));
      const answers: string[] = [];
      for (let count = 0; count < 40; count++) answers.push((await get("x")).text.split(" ")[0] ?? "");
      expect(answers.filter((each) => each === "canary").length).to.be.within(8, 12);
      const web = balancer.pools.find(({ name }) => name === "web");
      expect(web?.balancer()?.metrics.reloads).to.equal(0);
    });

    it("reject an invalid definition, report the error's location and stay unchanged", async () => {
      const bad = document([{ endpoint: { type: "ADDRESS", address: "a b", port: 1 } }]);
      let output = "";
      await writePool(state, { action: "update", pool: bad }).catch((error: Error) => {
        output = error.message;
      });
      expect(output).to.contain("haproxy.backends[0].services[0].endpoint.address");
      expect(JSON.stringify(listDocumentEntries(state)[0]?.pool)).to.contain("weight 30");
    });

    it("have a virtual IP", () => {
      const tasks = [...balancer.view.snapshot().inventory.registrations.values()].filter(
        ({ body }) => body.framework.name === "dcos-net",
      );
      const vips = tasks.flatMap(({ body }) => body.ports.flatMap((each) => each.vips));
      expect(vips).to.include.members([`/web:${port}`, `/external:${balancer.http}`]);
    });

    it("stop their process when deleted", async () => {
      const masters = balancer.masters.length;
      await writePool(state, { action: "delete", name: "web" });
      await until(
        () => balancer.masters.length === masters - 1,
        () => balancer.log.join(""),
      );
      expect(listDocumentEntries(state)).to.deep.equal([]);
    });
  });
}

async function eventually<T extends { readonly status: number }>(request: () => Promise<T>): Promise<T> {
  let last: T | undefined;
  await until(
    async () => {
      last = await request().catch(() => undefined);
      return last?.status === 200;
    },
    () => JSON.stringify(last),
  );
  if (last === undefined) throw new Error("no answer");
  return last;
}
