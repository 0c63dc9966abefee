import { expect } from "chai";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { atFullLevel } from "../support/level.ts";
import { describePeer, namedProgram } from "../support/machine/needs.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { PROBE_SECONDS } from "../support/wait.ts";
import { expectHealthy, formCluster, usePair } from "./cluster.ts";
import { importImage } from "./compose-services.ts";

const COMPOSE = namedProgram("NEWER_COMPOSE");
const TRAEFIK = namedProgram("TRAEFIK");
const DIRECTORY = "/root/shop";
const ROUNDS = 12;
const PSQL = `psql 'host=db user=postgres connect_timeout=${PROBE_SECONDS}' -Atc`;
/** Some of these fail on one of the hosts, which must not start a database there either. */
const COMMANDS = [
  "up --detach",
  "up --detach db",
  "up --detach app",
  "up --detach --force-recreate",
  "up --detach --always-recreate-deps app",
  "up --detach --scale db=1",
  "create",
  "start",
  "restart",
  "stop",
  "down",
  "pull --ignore-pull-failures",
  "run --rm app true",
  "run --rm db true",
];

const POSTGRES = `cd /usr/lib/postgresql/*/bin; export PGDATA=/var/lib/postgresql/data
[ -d $$PGDATA ] || { ./initdb --auth trust; echo 'host all all all trust' >>$$PGDATA/pg_hba.conf; }
exec ./postgres -c listen_addresses='*'`;
const NGINX = `echo 'daemon off; events {} http { server { listen 8000; return 200 app; } }' >/tmp/nginx.conf
exec nginx -c /tmp/nginx.conf`;

/** Traefik must find the port of `app`, because no label names it. */
function describeProject(traefik: string): object {
  const base = { image: "services", pull_policy: "never", restart: "unless-stopped", stop_signal: "SIGINT" };
  return {
    services: {
      proxy: {
        ...base,
        command: ["/traefik", "--providers.docker.exposedByDefault=false", "--entryPoints.web.address=:80"],
        ports: ["8080:80"],
        volumes: [`${traefik}:/traefik:ro`, "/var/run/docker.sock:/var/run/docker.sock:ro"],
      },
      app: {
        ...base,
        command: ["sh", "-ec", NGINX],
        expose: [8000],
        labels: { "traefik.enable": "true", "traefik.http.routers.app.rule": "PathPrefix(`/`)" },
        depends_on: { db: { condition: "service_healthy" } },
      },
      db: {
        ...base,
        command: ["sh", "-ec", POSTGRES],
        user: "postgres",
        expose: [5432],
        volumes: ["db:/var/lib/postgresql"],
        // With the default of three retries, a slow `initdb` makes the database unhealthy, and `up` fails.
        healthcheck: { test: "pg_isready", interval: "1s", retries: 1000 },
      },
    },
    volumes: { db: {} },
  };
}

atFullLevel(() => {
  const needs = { unavailable: COMPOSE.unavailable ?? TRAEFIK.unavailable };
  describePeer("PostgreSQL and Traefik, placed on two hosts", needs, function () {
    this.bail(true);
    const pair = usePair(["services"]);
    const written: string[] = [];
    let program = "";
    const inProject = (words: string) => `cd ${DIRECTORY} && ${program} ${words} </dev/null`;

    before("prepare the project", async () => {
      const { lan, master, worker, deb } = pair();
      await Promise.all(lan.hosts.map((host) => host.must(`dpkg --install ${deb}`)));
      await formCluster(pair());
      for (const [host, here] of [
        [master, "db"],
        [worker, "app proxy"],
      ] as const) {
        await importImage(lan, host);
        program = await host.upload(COMPOSE.path);
        const traefik = await host.upload(TRAEFIK.path);
        await host.write(`${DIRECTORY}/compose.yaml`, JSON.stringify(describeProject(traefik)));
        await host.must(`chmod +x ${program} ${traefik}
          dcos-net compose prepare --compose ${program} ${DIRECTORY} --here ${here}`);
      }
    });

    async function expectOneDatabase(value: string): Promise<void> {
      const { lan, worker } = pair();
      const databases = "docker ps -aq --filter label=com.docker.compose.service=db; docker volume ls --quiet";
      expect(await worker.must(databases), value).to.equal("");
      const up = `${inProject("up --detach")} || { ${program} logs >&2; exit 1; }`;
      for (const host of lan.hosts) await host.must(up);
      const query = (statement: string) => worker.retry(inProject(`exec -T app ${PSQL} "${statement}"`));
      await query("create table if not exists events (id serial, name text unique)");
      await query(`insert into events (name) values ('${value}') on conflict do nothing`);
      written.push(value);
      expect((await query("select name from events order by id")).split("\n")).to.deep.equal(written);
      const page = await lan.hosts[0]?.retry(`curl -fsS --max-time ${PROBE_SECONDS} http://${worker.address}:8080`);
      expect(page).to.equal("app");
    }

    it("serve requests and store data", () => expectOneDatabase("first"));

    it("keep one database through a seeded sequence of Compose commands", async () => {
      const random = seededRandom(SEED);
      const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)] as T;
      for (let round = 0; round < ROUNDS; round++) {
        const steps = [0, 1, 2].map((): [SystemdHost, string] => [pick(pair().lan.hosts), pick(COMMANDS)]);
        for (const [host, words] of steps) {
          // These commands wait for the database, which an earlier step may have stopped.
          const waits = host === pair().worker && /^(?:up|start|run)\b/.test(words);
          await Promise.all([host.run(inProject(words)), waits && pair().master.must(inProject("up --detach"))]);
        }
        await expectOneDatabase(`${round}: ${steps.map(([{ name }, words]) => `${words} on ${name}`).join(", ")}`);
      }
    });

    it("keep one database through a reboot of both hosts", async () => {
      await Promise.all(pair().lan.hosts.map((host) => host.reboot()));
      const { master, worker } = pair();
      expect(await master.retry(`curl -fsS --max-time ${PROBE_SECONDS} http://${worker.address}:8080`)).to.equal("app");
      await expectOneDatabase("reboot");
      await expectHealthy(pair());
    });
  });
});
