import { expect } from "chai";
import type { ProjectResult } from "../../containers/compose/project.ts";
import type { VipEntry } from "../../l4lb/api/vips.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { atFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { describeComposePrograms } from "../support/machine/compose-host.ts";
import type { DockerEngine } from "../support/machine/docker-engines.ts";
import { nameServer } from "../support/machine/image.ts";
import { prepareHost, WORK_DIR } from "../support/manual/hosts.ts";
import { retry } from "../support/wait.ts";

const service = (name: string, more: object = {}) => ({
  image: "busybox",
  command: nameServer(name),
  stop_signal: "SIGKILL",
  ...more,
});
const SHOP = { services: { web: service("shop"), db: service("shop-db") } };
const BLOG = { services: { web: service("blog"), db: service("blog-db") } };

atFullLevel(() => describeComposePrograms("two Compose projects, and two replicas", testProjects));

function testProjects(program: string, engine: DockerEngine): void {
  describe("on two hosts", function () {
    this.bail(true);
    let hosts: BareHosts;
    let a: BareHost;
    let b: BareHost;
    const write = (host: BareHost, directory: string, project: object) =>
      host.machine.write(`${WORK_DIR}/${directory}/compose.yaml`, JSON.stringify(project));
    const command = (directory: string, words: string) =>
      `cd ${WORK_DIR}/${directory} && dcos-net compose ${words} --compose ${program}`;
    const prepare = async (host: BareHost, directory: string, words = ""): Promise<ProjectResult> =>
      JSON.parse(await host.must(command(directory, `prepare --json ${words}`)));
    const compose = (host: BareHost, directory: string, words: string) =>
      host.must(`cd ${WORK_DIR}/${directory} && ${program} ${words} </dev/null`);
    const listFiles = (host: BareHost, directory: string) => host.must(`ls -A ${WORK_DIR}/${directory}`);

    before(async () => {
      hosts = await bareHosts(engine.directories);
      ({ a, b } = hosts);
      await Promise.all([a, b].map(prepareHost));
      const token = /dcosnet-[0-9a-f]+/.exec(await a.must("dcos-net init"))?.[0];
      await b.must(`dcos-net join ${a.address} --token ${token}`);
      for (const host of [a, b]) {
        await write(host, "shop/deploy", SHOP);
        await write(host, "blog/deploy", BLOG);
      }
    });
    after(() => hosts?.stop());

    it("gives a name to one of two projects that are prepared at the same time", async () => {
      const attempts = [a.type(command("shop/deploy", "prepare")), b.type(command("blog/deploy", "prepare"))];
      expect((await Promise.all(attempts)).filter(({ code }) => code === 0)).to.have.length(1);
      await a.must(command("shop/deploy", "remove --project-name deploy"));
      await b.must(command("blog/deploy", "remove --project-name deploy"));
    });

    it("refuses the second project on both hosts, and does not let it remove the first", async () => {
      await prepare(a, "shop/deploy", "--here db");
      for (const host of [a, b]) {
        for (const words of ["prepare", "prepare --dry-run", "remove"])
          expect(await host.refused(command("blog/deploy", words))).to.include(`node-a:${WORK_DIR}/shop/deploy/`);
        expect(await listFiles(host, "blog/deploy")).to.equal("compose.yaml\n");
      }
      const { networks } = await prepare(b, "blog/deploy", "--project-name blog --dry-run");
      expect(networks).to.deep.equal([{ name: "blog_default", action: "create" }]);
      await prepare(b, "blog/deploy", "--force --dry-run");
    });

    it("follows one project through edits, a move and a new clone", async () => {
      const edited = { services: { ...SHOP.services, cache: service("cache") } };
      await write(a, "shop/deploy", edited);
      await prepare(a, "shop/deploy");
      await prepare(b, "shop/deploy", "--here web");
      await b.must(`cd ${WORK_DIR} && mv shop moved`);
      await write(b, "moved/deploy", { services: { web: service("new") } });
      expect((await prepare(b, "moved/deploy")).here).to.deep.equal(["web"]);
      await write(b, "shop/deploy", {
        services: { ...edited.services, cache: service("cache", { image: "busybox:2" }) },
      });
      expect((await prepare(b, "shop/deploy")).here).to.deep.equal(["web"]);
    });

    it("frees the name of a project whose directory is gone", async () => {
      await a.must(command("shop/deploy", "remove"));
      await b.must(`cd ${WORK_DIR} && rm -r shop moved`);
      await a.refused(command("blog/deploy", "prepare"));
      await b.must(command(".", "remove --project-name deploy"));
      await prepare(a, "blog/deploy");
      await a.must(command("blog/deploy", "remove"));
    });

    it("lists a service's labels, and recreates its container only if the image has one of them", async () => {
      const read = () =>
        a.must(`docker inspect --format '{{.Id}} {{index .Config.Labels "dcos.labels"}}' $(docker ps --quiet)`);
      const deploy = async () => {
        await prepare(a, "site");
        await compose(a, "site", "up --detach");
        return read();
      };
      const edit = (labels: object, image = "busybox") =>
        write(a, "site", { services: { web: service("site", { image, labels }) } });
      await a.must("docker commit --change 'LABEL tier=front' $(docker create --name base busybox sh) labeled");
      await a.must("docker rm base");
      for (const image of ["busybox", "labeled"]) {
        // This leaves the override file and the container as an earlier release would.
        await edit({}, image);
        await prepare(a, "site");
        await edit(["tier=front", "zone$$=a"], image);
        await compose(a, "site", "up --detach");
        const before = await read();
        const after = await deploy();
        if (image === "busybox") expect(after).to.equal(before);
        else expect(after).to.match(/ tier,zone\$\n$/);
        expect(await deploy()).to.equal(after);
        await compose(a, "site", "down");
      }
      await edit({ tier: "front", "dcos.labels": "zone" });
      expect(await deploy()).to.match(/ tier,zone\n$/);
      await compose(a, "site", "down");
    });

    it("refuses an unplaced volume, and reports a one-off container that serves a second copy", async () => {
      const services = {
        db: service("db", { volumes: ["data:/data"] }),
        web: service("web", { deploy: { replicas: 3 } }),
      };
      for (const host of [a, b]) await write(host, "store", { services, volumes: { data: {} } });
      expect((await prepare(a, "store")).warnings).to.deep.equal([]);
      expect(await b.refused(command("store", "prepare"))).to.include("db can start both here and on node-a");
      expect((await prepare(b, "store", "--anywhere")).warnings.join()).to.include(
        "db can start both here and on node-a",
      );
      await compose(a, "store", "up --detach db");
      await compose(b, "store", "run --detach --use-aliases --name copy db");
      await Remedies.on(b).command("compose-divided", "docker stop copy");
      await b.must("docker stop copy");
      expect((await prepare(b, "store", "--here web")).warnings).to.deep.equal([]);
    });

    it("counts replicas, but no one-off containers", async () => {
      await compose(b, "store", "up --detach");
      await b.must("docker stop $(docker ps --quiet --latest)");
      await compose(b, "store", "run --detach web");
      await compose(b, "store", "run --detach web sh -c 'exit 1'");
      await retry(async () =>
        expect(await a.must("dcos-net compose status --project-name store")).to.match(
          /^web +node-b +yes +2 +(2 running, 1 stopped|1 stopped, 2 running)$/m,
        ),
      );
    });

    it("keeps a namesake out of a project's virtual IP, and lets a running project be prepared host by host", async () => {
      const define = (text: string) => ({
        services: { db: service(text, { expose: [80], labels: { VIP_0: "/db:80" } }) },
        networks: { default: { external: true, name: "dcos" } },
      });
      const expectBackends = (count: number) =>
        retry(async () => {
          const vips: VipEntry[] = JSON.parse(await a.must("curl -s 127.0.0.1:62080/v1/vips"));
          expect(vips.find(({ vip }) => vip.startsWith("db.twin."))?.backend).to.have.length(count);
        });
      for (const host of [a, b]) {
        await write(host, "shop/twin", define("shop"));
        await write(host, "blog/twin", define("blog"));
        await compose(host, "shop/twin", "up --detach");
      }
      await expectBackends(2);
      expect(await a.refused(command("blog/twin", "prepare"))).to.include(`node-b:${WORK_DIR}/shop/twin/`);
      await prepare(a, "shop/twin");
      await Remedies.on(b).command("compose-unprepared", "dcos-net compose prepare");
      await expectBackends(2);
      await compose(b, "blog/twin", "up --detach");
      await retry(async () => expect(await a.must("dcos-net ps db.twin")).to.include("unprepared"));
      await expectBackends(1);
      expect((await b.type("dcos-net status")).code).to.equal(1);
      await compose(b, "shop/twin", "up --detach");
      await retry(async () =>
        expect(await b.must("dcos-net status || true")).to.include(`prepare ${WORK_DIR}/shop/twin`),
      );
      await Remedies.on(b).apply("compose-unprepared", "dcos-net compose prepare");
      await expectBackends(2);
      for (const host of [a, b]) await compose(host, "shop/twin", "down");
    });

    it("reports a policy whose service was renamed, and suggests --keep-networks while another host runs", async () => {
      const protect = (name: string) =>
        a.must(`echo '{ name: db, tasks: { service: ${name}.pol }, ingress: [] }' >${WORK_DIR}/db.yaml
          dcos-net policy apply ${WORK_DIR}/db.yaml`);
      await protect("db");
      for (const host of [a, b]) await write(host, "pol", { services: { pg: service("pg") } });
      expect((await prepare(a, "pol")).warnings.join()).to.include("policy db selects the service db.pol");
      await compose(a, "pol", "up --detach");
      await Remedies.on(a).follow("policy-unmatched", /update the policy/, () => protect("pg"));
      expect((await prepare(b, "pol")).warnings).to.deep.equal([]);
      expect(await b.refused(command("pol", "remove"))).to.include("--keep-networks");
      await compose(a, "pol", "down");
      await a.must("dcos-net policy rm db");
    });

    it("keeps the name of a project without cluster networks while its host's agent is stopped", async () => {
      const external = { networks: { default: { external: true, name: "dcos" } } };
      await write(b, "wiki/app", { ...SHOP, ...external });
      expect((await prepare(b, "wiki/app")).files).to.deep.equal([]);
      await b.must("kill -KILL $(cat /run/dcos-net/agent.pid)");
      await write(a, "blog/app", { ...BLOG, ...external });
      expect(await a.refused(command("blog/app", "prepare"))).to.include(`node-b:${WORK_DIR}/wiki/app/`);
      await write(a, "srv/app", { ...SHOP, ...external });
      expect((await prepare(a, "srv/app")).warnings).to.deep.equal([]);
    });
  });
}
