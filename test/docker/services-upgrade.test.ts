import { expect } from "chai";
import type { UpgradeResult } from "../../history/previous-release/preflight/report.ts";
import { quoteWord } from "../../lib/text/shell.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDocker } from "../support/machine/docker-engines.ts";
import { PREVIOUS_RELEASE, releasedExecutable, requireRelease } from "../support/released.ts";
import { DockerWorld, SERVER } from "../support/services/docker.ts";
import type { Deployment, Request } from "../support/services/model.ts";
import { retry } from "../support/wait.ts";

const routeTo = (host: string) => ({ host, path: "/", password: undefined });
const requestFor = (host: string): Request => ({ to: "host", ...routeTo(host) });

function define(project: string, service: string, node: number, host: string, more = {}): Deployment {
  const place = { runtime: "compose", project, service, node, replicas: 1, hasPlainName: false } as const;
  return { ...place, id: project, route: routeTo(host), ...more };
}

const SHOP = define("shop", "web", 0, "shop.example", { replicas: 2, framework: "sales" });
const DEPLOYMENTS = [
  SHOP,
  define("staging", "web", 1, "shop.example"),
  define("blog", "app", 0, "blog.example", { hasPlainName: true }),
  define("wiki", "app", 1, "wiki.example", { hasPlainName: true }),
];

restAtFullLevel();

describeDocker(`services during an upgrade from ${PREVIOUS_RELEASE}`, ["docker-compose", "podman"], function (engine) {
  this.bail(true);
  let world: DockerWorld;

  before(async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    world = await DockerWorld.start("docker-compose", engine, await releasedExecutable(PREVIOUS_RELEASE));
    const [a] = world.hosts;
    for (const next of [...DEPLOYMENTS, define("news", "web", 1, "news.example", { replicas: 2 })])
      await world.apply({ do: "deploy", old: undefined, next });
    await world.apply({ do: "run once", deployment: SHOP });
    await a.must(`docker import --change 'LABEL HAPROXY_0_VHOST=image.example' /run/rootfs.tar labeled
      docker run --detach --name labeled --network dcos --expose 80 labeled sh -c ${quoteWord(SERVER)}`);
    const labels = "--label HAPROXY_0_VHOST=locked.example --label 'HAPROXY_0_AUTH=realm:ann:$6$salt$hash'";
    await a.must(`docker import /run/rootfs.tar plain
      docker run --detach --name locked --network dcos --expose 80 ${labels} plain sh -c ${quoteWord(SERVER)}
      docker network connect bridge locked
      docker run --detach --name outer --publish 8099:80 --label VIP_0=/outer:80 plain sh -c ${quoteWord(SERVER)}
      dcos-net network create sealed --internal
      until docker run --detach --network sealed --name sealed plain sh -c ${quoteWord(SERVER)}
      do docker rm --force sealed; sleep 1; done
      echo '{ name: locked, tasks: { service: locked }, ingress: [] }' | dcos-net policy apply -`);
    const policy = { name: "web", mode: "audit", tasks: { service: "web.shop" }, ingress: [] };
    await a.must("dcos-net policy apply -", { stdin: JSON.stringify(policy) });
  });
  after(() => world?.stop());

  it("lists each service whose routing changes", async () => {
    await retry(async () => {
      const { code, stdout } = await world.hosts[0].type(`${EXECUTABLE} preflight --json`);
      const objects = (JSON.parse(stdout) as UpgradeResult[]).flatMap((each) => each.objects ?? []);
      const services = objects.filter((line) => !line.includes("is no longer a setting"));
      expect(services.map((line) => line.replace(/_run_\w+/, "_run"))).to.have.members([
        "web.staging loses the hostname shop.example to web.shop",
        "app.wiki loses the task name app.docker to app.blog",
        "app.blog, app.wiki are separated",
        "web.news is balanced across 2 replicas",
        "labeled: HAPROXY_0_VHOST",
        "shop_web_run",
        "tasks of policy web starts to match web.shop",
        "locked.example",
        "sealed.docker",
        "locked cannot restrict workloads in host mode or outside the overlays: locked.docker on bridge",
        "outer.docker",
      ]);
      expect(code).to.equal(1);
    });
  });

  it("routes as `preflight` has announced", async () => {
    for (const host of world.hosts) await host.must(`ln -sf ${EXECUTABLE} /run/ours; systemctl restart dcos-net-agent`);
    const names = ["shop", "blog", "wiki", "news", "image"];
    await retry(async () => {
      for (const answers of await world.send(names.map((name) => requestFor(`${name}.example`))))
        expect(answers.map((each) => each.map((answer) => answer.split(" ")[0]).join())).to.deep.equal([
          "shop,shop",
          "blog",
          "wiki",
          "news,news",
          "",
        ]);
    });
  });
});
