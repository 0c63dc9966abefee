import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { ImageName } from "../hosts/image.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import type { SystemdLan } from "../hosts/systemd-lan.ts";
import { namedProgram } from "../support/machine/needs.ts";
import { HANG_MS, PROBE_SECONDS, REPLY_SECONDS, retry } from "../support/wait.ts";

const NEWER_COMPOSE = namedProgram("NEWER_COMPOSE");
const HAS_NEWER_COMPOSE = NEWER_COMPOSE.unavailable === undefined;

const PROJECT = "/root/shop";
const IMAGE_TAR = "/root/image.tar";
const ETCD_MEMBERS = ["etcd1", "etcd2", "etcd3"];

/** The index of each service's host, in startup order. Each client runs on another host than its server. */
const PLACEMENT = {
  db: 0,
  redis: 1,
  "redis-replica": 0,
  etcd1: 0,
  etcd2: 1,
  etcd3: 2,
  app: 2,
  assets: 2,
  proxy: 1,
} as const;

export type Service = keyof typeof PLACEMENT;
export const SERVICES = Object.keys(PLACEMENT) as Service[];

interface Inspection {
  readonly State: { readonly StartedAt: string };
  readonly RestartCount: number;
  readonly NetworkSettings: { readonly Networks: Record<string, { readonly IPAddress: string }> };
}

/** The application in `compose-services.yaml`, spread over the three hosts of a cluster. */
export class ComposeServices {
  readonly #lan: SystemdLan;
  readonly #compose: string;
  readonly #containers = new Map<Service, string>();
  /** The values that each data store has acknowledged. */
  readonly #written: string[] = [];

  private constructor(lan: SystemdLan, compose: string) {
    this.#lan = lan;
    this.#compose = compose;
  }

  /** Installs the image and the project on each host, and starts the services. `lan` needs the `services` image. */
  static async start(lan: SystemdLan): Promise<ComposeServices> {
    let compose = "";
    // Concurrent imports of the large image compete for the same disk and cores.
    for (const host of lan.hosts) compose = await installProject(lan, host);
    const services = new ComposeServices(lan, compose);
    for (const service of SERVICES) {
      await services.#runCompose(services.hostOf(service), `up --detach --no-deps ${service}`);
      const find = `docker ps --all --quiet --filter label=com.docker.compose.service=${service}`;
      services.#containers.set(service, await services.hostOf(service).must(find));
    }
    await retry(() => services.#sql("create table if not exists events (id serial, name text unique)"));
    return services;
  }

  hostOf(service: Service): SystemdHost {
    return this.#lan.hosts[PLACEMENT[service]] as SystemdHost;
  }

  async restart(service: Service): Promise<void> {
    await this.#runCompose(this.hostOf(service), `restart ${service}`);
  }

  /** Returns the state of each service's container. */
  async inspect(): Promise<Map<Service, Inspection>> {
    const states = new Map<Service, Inspection>();
    for (const [service, id] of this.#containers) {
      states.set(service, await this.hostOf(service).json(`docker inspect --format '{{json .}}' ${id}`));
    }
    return states;
  }

  /** Waits until every service works, stores `value` in each data store, and checks all earlier values. */
  async expectWorking(value: string): Promise<void> {
    const values = [...this.#written, value];
    await this.#expectProxy();
    await this.#expectPostgres(value, values);
    await this.#expectRedis(value, values);
    await this.#expectEtcd(value, values);
    this.#written.push(value);
  }

  /** Returns the end of each container's log, by service. */
  async logs(): Promise<Record<string, string>> {
    const logs: Record<string, string> = {};
    for (const [service, id] of this.#containers) {
      const host = this.hostOf(service);
      if (host.isOn) logs[service] = (await host.run(`docker logs --tail 20 ${id} 2>&1`)).stdout;
    }
    return logs;
  }

  async remove(): Promise<void> {
    for (const host of this.#lan.hosts) await this.#runCompose(host, "down --volumes");
    for (const host of this.#lan.hosts)
      await host.must(`dcos-net compose remove --compose ${this.#compose} ${PROJECT}`);
    this.#containers.clear();
  }

  async #expectProxy(): Promise<void> {
    for (const upstream of ["app", "assets"]) {
      const url = `http://${this.hostOf("proxy").address}:8080/${upstream}`;
      const body = await retry(() => this.#lan.gateway.must(["curl", "-fsS", "--max-time", `${PROBE_SECONDS}`, url]));
      expect(body).to.equal(upstream);
    }
  }

  async #expectPostgres(value: string, values: readonly string[]): Promise<void> {
    await retry(() => this.#sql(`insert into events (name) values ('${value}') on conflict do nothing`));
    const rows = await retry(() => this.#sql("select name from events order by id"));
    expect(rows.split("\n")).to.deep.equal(values);
  }

  async #expectRedis(value: string, values: readonly string[]): Promise<void> {
    await retry(async () => expect(await this.#exec(`redis-cli -h redis set ${value} ${value}`)).to.equal("OK"));
    const read = `redis-cli -h redis-replica mget ${values.join(" ")}`;
    await retry(async () => expect((await this.#exec(read)).split("\n")).to.deep.equal(values));
  }

  async #expectEtcd(value: string, values: readonly string[]): Promise<void> {
    const etcdctl = (member: string, words: string) =>
      retry(() => this.#exec(`etcdctl --endpoints ${member}:2379 ${words}`));
    await etcdctl("etcd1", `put ${value} ${value}`);
    // Each member must answer a linearizable read, which needs a connection to the leader of a quorum.
    for (const member of ETCD_MEMBERS) {
      const read = await etcdctl(member, "get '' --prefix --sort-by CREATE --print-value-only");
      expect(read.split("\n"), member).to.deep.equal(values);
    }
    const health: { endpoint: string; health: boolean }[] = JSON.parse(
      await etcdctl("etcd2", "endpoint health --cluster --write-out json"),
    );
    const healthy = health.filter((member) => member.health).map(({ endpoint }) => endpoint);
    expect(healthy).to.have.members(ETCD_MEMBERS.map((member) => `http://${member}:2379`));
  }

  #sql(statement: string): Promise<string> {
    return this.#exec(`psql 'host=db user=postgres connect_timeout=${PROBE_SECONDS}' -Atc "${statement}"`);
  }

  /** Runs a client in the `app` container. */
  #exec(command: string): Promise<string> {
    return this.hostOf("app").must(`docker exec ${this.#containers.get("app")} timeout ${REPLY_SECONDS} ${command}`);
  }

  #runCompose(host: SystemdHost, words: string): Promise<string> {
    return host.must(`cd ${PROJECT}; ${this.#compose} ${words}`);
  }
}

/** Imports an image, which `lan` must have, into the host's Docker. */
export async function importImage(lan: SystemdLan, host: SystemdHost, image: ImageName = "services"): Promise<void> {
  const tar = `/disks/${host.name}/root${IMAGE_TAR}`;
  await lan.gateway.must(["tar", "-C", `/images/${image}`, "-cf", tar, "."], { timeoutMs: HANG_MS });
  await host.must(`docker import ${IMAGE_TAR} ${image}; rm ${IMAGE_TAR}`);
}

/** Returns the path of Compose on the host. */
async function installProject(lan: SystemdLan, host: SystemdHost): Promise<string> {
  await importImage(lan, host);
  await host.write(`${PROJECT}/compose.yaml`, readFileSync(join(import.meta.dir, "compose-services.yaml"), "utf8"));
  const compose = await installCompose(host);
  await host.must(`dcos-net compose prepare --compose ${compose} ${PROJECT}`);
  return compose;
}

/** Returns the path of Compose on the host: `NEWER_COMPOSE` if it is set, or else the image's Compose 1. */
export async function installCompose(host: SystemdHost): Promise<string> {
  const compose = HAS_NEWER_COMPOSE ? await host.upload(NEWER_COMPOSE.path) : "/usr/bin/docker-compose";
  await host.must(`chmod +x ${compose}`);
  return compose;
}
