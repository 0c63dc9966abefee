import { expect } from "chai";
import { waitForStatus } from "../hosts/agent.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { atFullLevel } from "../support/level.ts";
import { imageScript } from "../support/machine/image.ts";
import { describePeer } from "../support/machine/needs.ts";
import { seededRandom } from "../support/random.ts";
import { PREVIOUS_RELEASE, releasedDeb, requireRelease } from "../support/released.ts";
import { SEED } from "../support/seed.ts";
import { REPLY_SECONDS, retry } from "../support/wait.ts";
import { usePair } from "./cluster.ts";
import { installCompose } from "./compose-services.ts";

/** Each service's host. Every request crosses hosts. */
const PROJECTS = { shop: { web: 0, db: 1, cron: 2 }, blog: { web: 1, db: 2, cron: 0 } } as const;
const GET = `busybox timeout ${REPLY_SECONDS} busybox wget -qO-`;

/** Appends each result to a file, until /tmp/stop exists. */
function loop(request: string, file: string): string {
  return `until [ -e /tmp/stop ]; do ${request} >>${file} 2>&1 || echo "failed $(date +%T)" >>${file}; sleep 0.2; done`;
}

function describeProject(name: string): string {
  const service = (role: string, fields = {}) => ({
    image: "busybox",
    stop_signal: "SIGKILL",
    expose: [80],
    command: [
      "/bin/sh",
      "-c",
      `busybox ln -s busybox /bin/date; echo ${role}.${name} >/tmp/index.html; exec httpd -f -h /tmp`,
    ],
    ...fields,
  });
  const labels = { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: `${name}.test` };
  return JSON.stringify({ services: { web: service("web", { labels }), db: service("db"), cron: service("cron") } });
}

function describePolicy(name: string): string {
  const tasks = { service: `db.${name}`, network: `${name}_default` };
  return JSON.stringify({ name, tasks, ingress: [{ from: [{ service: `web.${name}` }], ports: ["tcp/80"] }] });
}

atFullLevel(() => {
  describePeer(
    `three systemd hosts with release ${PREVIOUS_RELEASE}, under traffic`,
    { programs: ["dpkg-deb", "debootstrap", "zstd"] },
    function () {
      this.timeout(MAX_UPTIME_MS);
      this.bail(true);
      before(function () {
        requireRelease(this, PREVIOUS_RELEASE);
      });
      const pair = usePair();
      const random = seededRandom(SEED);
      const hosts = () => pair().lan.hosts;
      const shuffled = () =>
        hosts()
          .map((host) => ({ host, rank: random() }))
          .sort((a, b) => a.rank - b.rank)
          .map(({ host }) => host);
      const projects = Object.entries(PROJECTS);
      let released = "";
      let started = 0;

      const containerOf = (project: string, service: string) =>
        `$(docker ps -q -f label=com.docker.compose.project=${project} -f label=com.docker.compose.service=${service})`;

      async function expectHealthy(): Promise<void> {
        for (const host of hosts())
          await waitForStatus(host, (status) => status.healthy && status.agent?.cluster?.alive === hosts().length);
      }

      /** Starts a container on each host, finds it by name from the next host, and removes it. */
      async function expectNewContainers(): Promise<void> {
        for (const [index, host] of hosts().entries()) {
          const [name, other] = [`brief${started++}`, hosts()[(index + 1) % hosts().length] as SystemdHost];
          await host.must(`docker run -d --name ${name} --network shop_default --stop-signal KILL busybox \
          /bin/sh -c 'echo ${name} >/tmp/index.html; exec httpd -f -h /tmp'`);
          const service = Object.keys(PROJECTS.shop)[(index + 1) % hosts().length] ?? "";
          expect(await other.retry(`docker exec ${containerOf("shop", service)} ${GET} http://${name}`)).to.equal(name);
          await host.must(`docker rm -f ${name}`);
        }
      }

      /** A container must also be able to start while the agent restarts. */
      async function install(host: SystemdHost, deb: string): Promise<void> {
        const start = "docker run --rm --network blog_default busybox /bin/sh -c : 2>>/tmp/errors";
        const errors = await host.must(`rm -f /tmp/installed /tmp/errors
          (until [ -e /tmp/installed ]; do ${start} || :; done) &
          dpkg --install ${deb} >&2; touch /tmp/installed; wait $!; cat /tmp/errors`);
        // The previous release drops the one call that it is handling when it stops.
        const dropped = deb === released ? "" : /^.*the request has no body.*$/m;
        expect(errors.replace(dropped, ""), `container starts on ${host.name}`).to.equal("");
        await expectHealthy();
        await expectNewContainers();
      }

      before("form an encrypted cluster", async () => {
        await pair().addHost();
        const file = await releasedDeb(PREVIOUS_RELEASE);
        for (const host of hosts()) {
          released = await host.upload(file);
          await host.must(`dpkg --install ${released}; ${imageScript("/root/busybox", "/root/busybox.tar")}
          docker import /root/busybox.tar busybox`);
        }
        const { master } = pair();
        const { invitation } = await master.json<{ invitation: { token: string } }>(
          "dcos-net init --preset docker --encrypt --json",
        );
        for (const host of hosts().slice(1))
          await host.must(`dcos-net join ${master.address} --token ${invitation.token}`);
      });

      before("run two projects with policies and routes", async () => {
        const { master } = pair();
        for (const [index, host] of hosts().entries()) {
          const compose = await installCompose(host);
          await host.retry("dcos-net publish --no-acme");
          for (const [name, services] of projects) {
            const [here] = Object.entries(services).find(([, at]) => at === index) ?? [];
            await host.write(`/root/${name}/compose.yaml`, describeProject(name));
            await host.retry(`dcos-net compose prepare --compose ${compose} /root/${name} --here ${here}`);
            await host.must(`cd /root/${name}; ${compose} up --detach`);
          }
        }
        for (const [name, { web }] of projects) {
          await master.write(`/root/${name}.json`, describePolicy(name));
          await master.must(`dcos-net policy apply /root/${name}.json`);
          await hosts()[web]?.retry(`docker exec ${containerOf(name, "web")} ${GET} http://db`);
          for (const host of hosts()) await host.retry(`curl -fsS -H 'Host: ${name}.test' http://${host.address}`);
        }
        await expectHealthy();
      });

      before("start the traffic", async () => {
        for (const [name, services] of projects) {
          for (const service of ["web", "cron"] as const) {
            const host = hosts()[services[service]] as SystemdHost;
            await host.write("/root/loop.sh", loop(`${GET} http://db`, "/tmp/results"));
            await host.must(`docker cp /root/loop.sh ${containerOf(name, service)}:/tmp/loop.sh
            docker exec --detach ${containerOf(name, service)} /bin/sh /tmp/loop.sh`);
          }
          for (const host of hosts()) {
            const request = `curl -fsS --max-time ${REPLY_SECONDS} -H 'Host: ${name}.test' http://${host.address}`;
            await host.write(`/root/${name}.sh`, loop(request, `/root/${name}.results`));
            await host.must(`systemd-run /bin/sh /root/${name}.sh`);
          }
        }
      });

      it("upgrade in any order", async () => {
        for (const host of shuffled()) await install(host, pair().deb);
      });

      it("then have one fact for each container, one record for each policy, and no envelope", async () => {
        for (const host of hosts()) {
          await retry(async () => {
            const facts =
              await host.json<{ kind: string; body: { names: { runtime: string } } }[]>("dcos-net facts --json");
            const containers = facts.filter(
              ({ kind, body }) => kind === "workload" && body.names.runtime !== "balancer",
            );
            expect(containers).to.have.length(2 * hosts().length);
            const count = (pattern: string, file: string) =>
              host.must(`grep -ao '${pattern}' /var/lib/dcos-net/${file} | wc -l`);
            expect(await count("task/\\|wrapped", "facts.snapshot"), "envelopes").to.equal("0");
            expect(await count('"kind":"policies"\\|"kind":"change"', "definition"), "second records").to.equal("0");
          });
        }
      });

      it("roll back in any order", async () => {
        for (const host of shuffled()) await install(host, released);
      });

      it("have lost no request, name or policy", async () => {
        let total = 0;
        const expectOnly = (results: string, expected: RegExp, what: string): void => {
          const lines = results.split("\n");
          expect(
            lines.filter((line) => !expected.test(line)),
            what,
          ).to.deep.equal([]);
          expect(lines.length, what).to.be.greaterThan(hosts().length);
          total += lines.length;
        };
        for (const [name, services] of projects) {
          const read = (service: "web" | "cron") =>
            hosts()[services[service]]?.must(
              `docker exec ${containerOf(name, service)} /bin/sh -c ': >/tmp/stop; cat /tmp/results'`,
            );
          expectOnly((await read("web")) ?? "", new RegExp(`^db\\.${name}$`), `web.${name} to its database`);
          expectOnly((await read("cron")) ?? "", /^failed |Connection refused$/, `cron.${name} to the database`);
          for (const host of hosts())
            expectOnly(
              await host.must(`cat /root/${name}.results`),
              new RegExp(`^web\\.${name}$`),
              `${name} on ${host.name}`,
            );
        }
        console.log(`      ${total} results, all as expected`);
      });
    },
  );
});
