import { cpSync } from "node:fs";
import { expect } from "chai";
import { quoteWord } from "../../../lib/text/shell.ts";
import type { SystemdHost } from "../../hosts/systemd-host.ts";
import type { SystemdLan } from "../../hosts/systemd-lan.ts";
import { ensureJars } from "../../support/machine/maven.ts";
import { REPLY_SECONDS, retry } from "../../support/wait.ts";
import { importImage, installCompose } from "../compose-services.ts";

const PROJECT = "/root/apps";
const JARS = { cassandra: "org.apache.cassandra:cassandra-all:5.0.9", jgroups: "org.jgroups:jgroups:5.5.7.Final" };

/** The services of each host. Both MariaDB clients are remote, and the second host has every kind of service. */
const PLACEMENT = [
  ["erlang", "jgroups", "cassandra1", "db1", "client2"],
  ["erlang", "jgroups", "cassandra2", "db2", "client1"],
  ["erlang", "jgroups", "cassandra3"],
] as const;

type Service = (typeof PLACEMENT)[number][number];

interface Container {
  readonly service: Service;
  readonly host: SystemdHost;
  readonly id: string;
}

/** The project in `compose.yaml` on three hosts. Each `expect` method waits until one application works as a whole. */
export class Applications {
  readonly #compose: string;
  readonly #containers: readonly Container[];
  /** The values that each data store has acknowledged. */
  readonly #written = { mariadb: [] as string[], cassandra: [] as string[] };
  #messageCount = 0;

  private constructor(compose: string, containers: readonly Container[]) {
    this.#compose = compose;
    this.#containers = containers;
  }

  /** Installs the image and the project on each host, and starts the services. `lan` needs the `applications` image. */
  static async start(lan: SystemdLan): Promise<Applications> {
    let compose = "";
    for (const [index, host] of lan.hosts.entries()) {
      await importImage(lan, host, "applications");
      const directory = lan.gateway.path(`/disks/${host.name}/root${PROJECT}`);
      cpSync(import.meta.dir, directory, { recursive: true });
      for (const [name, coordinates] of Object.entries(JARS))
        cpSync(await ensureJars(coordinates), `${directory}/${name}`, { recursive: true });
      compose = await installCompose(host);
      await host.must(`dcos-net compose prepare --compose ${compose} ${PROJECT} --here ${PLACEMENT[index]?.join(" ")}`);
    }
    const containers: Container[] = [];
    for (const [index, host] of lan.hosts.entries()) {
      await host.must(`cd ${PROJECT}; ${compose} up --detach`);
      for (const service of PLACEMENT[index] ?? []) {
        const id = await host.must(`docker ps --all --quiet --filter label=com.docker.compose.service=${service}`);
        containers.push({ service, host, id });
      }
    }
    return new Applications(compose, containers);
  }

  async restartContainers(host: SystemdHost): Promise<void> {
    await host.must(`cd ${PROJECT}; ${this.#compose} restart`);
  }

  /** Returns the start time of each container, by `SERVICE on HOST`. */
  async readStartTimes(): Promise<Record<string, string>> {
    const times: Record<string, string> = {};
    for (const container of this.#containers)
      times[formatName(container)] = await inspect(container, "{{.State.StartedAt}}");
    return times;
  }

  /** Each node calls all nodes, whose names must contain the addresses that Docker reports. */
  async expectErlang(): Promise<void> {
    const members = this.#select("erlang");
    const call = "erl_call -name app@$(hostname -i) -c test -a 'rpc multicall [erlang, node, []]'";
    await retry(async () => {
      const format = "app@{{.NetworkSettings.Networks.apps_default.IPAddress}}";
      const names = await Promise.all(members.map((member) => inspect(member, format)));
      for (const member of members) {
        const reply = await run(member, call);
        expect(reply.match(/app@[^']+/g), reply).to.have.members(names);
        expect(reply, "the nodes that failed").to.match(/, \[\]\}$/);
      }
    });
  }

  /** All members have the same view of three, and receive each member's message to the group. */
  async expectJgroups(): Promise<void> {
    const members = this.#select("jgroups");
    const readLog = ({ host, id }: Container) =>
      host.must(`docker logs --since "$(docker inspect --format '{{.State.StartedAt}}' ${id})" ${id}`);
    await retry(async () => {
      const logs = await Promise.all(members.map(readLog));
      const views = logs.map((log) => log.match(/\*\* view: .*/g)?.at(-1));
      const current = views.map((view) => /\[\S+\|\d+\] \(\d+\)/.exec(view ?? "")?.[0]);
      expect(current, views.join("\n")).to.deep.equal(members.map(() => current[0]));
      expect(current[0]).to.include(`(${members.length})`);
    });
    for (const sender of members) {
      const message = `message-${this.#messageCount++}.`;
      await run(sender, `echo ${message} >/tmp/input`);
      for (const member of members) await retry(async () => expect(await readLog(member)).to.include(message));
    }
  }

  /** Each server accepts its client by name, keeps all earlier rows, and rejects another container. */
  async expectMariadb(): Promise<void> {
    const values = [...this.#written.mariadb, `event-${this.#written.mariadb.length}`];
    const stranger = this.#select("erlang").at(-1) as Container;
    for (const client of this.#select("client")) {
      const connect = `mariadb --host ${client.service.replace("client", "db")} --user app --skip-column-names app`;
      const statements = `replace into events values ('${values.at(-1)}'); select current_user(); select * from events`;
      const output = await retry(() => run(client, `${connect} --execute "${statements}"`));
      expect(output.split("\n")).to.deep.equal([`app@${client.service}.apps_default`, ...values]);
      expect(await run(stranger, `! ${connect} 2>&1 </dev/null`)).to.include("1130");
    }
    this.#written.mariadb = values;
  }

  /** Each node coordinates a read of all rows, which needs all three replicas. */
  async expectCassandra(): Promise<void> {
    const values = [...this.#written.cassandra, `event-${this.#written.cassandra.length}`];
    const members = this.#select("cassandra");
    const query = (member: Container, statement: string) => run(member, `perl /project/cql.pl "${statement}"`);
    for (const member of members) {
      await retry(async () => {
        const peers = await query(member, "select toJson(peer) from system.peers");
        expect(peers.split("\n"), formatName(member)).to.have.length(members.length - 1);
      });
    }
    const replication = `{'class': 'SimpleStrategy', 'replication_factor': ${members.length}}`;
    for (const statement of [
      `create keyspace if not exists app with replication = ${replication}`,
      "create table if not exists app.events (name text primary key)",
      `insert into app.events (name) values ('${values.at(-1)}')`,
    ]) {
      await retry(() => query(members[0] as Container, statement));
    }
    for (const member of members) {
      const rows = await retry(() => query(member, "select name from app.events"));
      expect(rows.split("\n"), formatName(member)).to.have.members(values);
    }
    this.#written.cassandra = values;
  }

  /** Returns the end of each container's log. */
  async logs(): Promise<Record<string, string>> {
    const logs: Record<string, string> = {};
    for (const container of this.#containers.filter(({ host }) => host.isOn))
      logs[formatName(container)] = (await container.host.run(`docker logs --tail 20 ${container.id} 2>&1`)).stdout;
    return logs;
  }

  #select(prefix: string): Container[] {
    return this.#containers.filter(({ service }) => service.startsWith(prefix));
  }
}

function formatName({ service, host }: Container): string {
  return `${service} on ${host.name}`;
}

function inspect({ host, id }: Container, format: string): Promise<string> {
  return host.must(`docker inspect --format '${format}' ${id}`);
}

function run({ host, id }: Container, script: string): Promise<string> {
  return host.must(`docker exec ${id} timeout ${REPLY_SECONDS} sh -c ${quoteWord(script)}`);
}
