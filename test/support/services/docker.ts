import { quoteWord } from "../../../lib/text/shell.ts";
import { type BareHost, type BareHosts, bareHosts } from "../machine/bare-hosts.ts";
import type { DockerEngine } from "../machine/docker-engines.ts";
import { prepareHost, WORK_DIR } from "../manual/hosts.ts";
import { type Deployment, labelsOf, nameContainer, type Request, type Step } from "./model.ts";
import type { Probe } from "./probe.ts";

const PROBE = `${process.execPath} ${import.meta.dir}/probe.ts`;
const PROBING = `${WORK_DIR}/probing`;
const REPEATS = 24;
/** Answers `/` and `/api` with `DEPLOYMENT REPLICA`. */
export const SERVER = "mkdir /www; cd /www; echo $ID $HOSTNAME >index.html; cat index.html >api; exec httpd -f -p 80";

/** Two Docker hosts that are both load balancers. */
export class DockerWorld {
  readonly hosts: readonly [BareHost, BareHost];
  readonly #machines: BareHosts;
  readonly #compose: string;

  private constructor(machines: BareHosts, compose: string) {
    this.hosts = [machines.a, machines.b];
    this.#machines = machines;
    this.#compose = compose;
  }

  /** `executable` replaces the program under test. */
  static async start(compose: string, engine: DockerEngine, executable?: string): Promise<DockerWorld> {
    const world = new DockerWorld(await bareHosts(engine.directories), compose);
    const [a, b] = world.hosts;
    try {
      await Promise.all(world.hosts.map(prepareHost));
      if (executable !== undefined) await world.onBoth(`ln -sf ${executable} /run/ours/dcos-net`);
      const token = /dcosnet-[0-9a-f]+/.exec(await a.must("dcos-net init --encrypt"))?.[0];
      await b.must(`dcos-net join ${a.address} --token ${token}`);
      await world.onBoth("dcos-net publish --no-acme");
      return world;
    } catch (error) {
      await world.stop();
      throw error;
    }
  }

  stop(): Promise<void> {
    return this.#machines.stop();
  }

  onBoth(command: string): Promise<string[]> {
    return Promise.all(this.hosts.map((host) => host.must(command)));
  }

  async clear(): Promise<void> {
    await this.onBoth("docker ps --all --quiet | xargs --no-run-if-empty docker rm --force");
  }

  async apply(step: Step): Promise<void> {
    if (step.do === "deploy") {
      const { old, next } = step;
      // Compose replaces the containers itself.
      if (old && next?.runtime !== "compose") await this.#docker(old, "rm --force");
      if (next) await this.#start(next);
    } else if (step.do === "run once")
      await this.#runCompose(step.deployment, `run --detach -e ID=one-off ${step.deployment.service}`);
    else if (step.do === "restart") await this.hosts[step.node]?.must("systemctl restart dcos-net-agent");
    else if (step.do === "bind") await this.hosts[0].must(`dcos-net binding set ${step.target} ${step.group} --force`);
    else if (step.do === "wait") throw new Error("real agents have a real clock");
    else await this.#docker(step.deployment, step.do === "pause" ? "pause" : "unpause");
  }

  /** Returns the distinct answers that each host gets to each request. */
  async send(requests: readonly Request[]): Promise<string[][][]> {
    const format = '{{.NetworkSettings.Networks.dcos.IPAddress}} {{index .Config.Labels "id"}} {{.Config.Hostname}}';
    const list = `docker ps --quiet | xargs --no-run-if-empty docker inspect --format '${format}'`;
    const [outputs, containers] = await Promise.all([this.#probe({ requests, repeats: REPEATS }), this.onBoth(list)]);
    const lines = containers.join("").split("\n");
    const identify = (answer: string) => lines.find((line) => line.startsWith(`${answer} `))?.replace(/^\S+ /, "");
    return outputs.map((lists) => lists.map((answers) => answers.map((each) => identify(each) ?? each).sort()));
  }

  /** Like `send`, but repeats the requests until `action` has finished. */
  async sendDuring(requests: readonly Request[], action: () => Promise<void>): Promise<string[][][]> {
    await this.onBoth(`touch ${PROBING}`);
    const act = () => action().finally(() => this.onBoth(`rm ${PROBING}`));
    return (await Promise.all([this.#probe({ requests, repeats: 1, whileFile: PROBING }), act()]))[0];
  }

  async #probe(probe: Probe): Promise<string[][][]> {
    return (await this.onBoth(`${PROBE} ${quoteWord(JSON.stringify(probe))}`)).map((text) => JSON.parse(text));
  }

  #hostOf({ node }: Deployment): BareHost {
    return this.hosts[node] as BareHost;
  }

  #docker(deployment: Deployment, command: string): Promise<string> {
    const { id, runtime } = deployment;
    const own = runtime === "compose" ? "--filter label=com.docker.compose.oneoff=False" : "";
    return this.#hostOf(deployment).must(`docker ${command} $(docker ps --quiet --filter label=id=${id} ${own})`);
  }

  #runCompose(deployment: Deployment, words: string): Promise<string> {
    const { project, service } = deployment;
    const options = `--project-name ${project} --file ${WORK_DIR}/${project}-${service}.yaml`;
    return this.#hostOf(deployment).must(`${this.#compose} ${options} ${words} </dev/null`);
  }

  async #start(deployment: Deployment): Promise<void> {
    const { id, runtime, project, service, replicas, hasPlainName } = deployment;
    const [host, labels] = [this.#hostOf(deployment), { ...labelsOf(deployment), id }];
    if (runtime === "compose") {
      const own = { image: "busybox", command: ["sh", "-c", SERVER], stop_signal: "SIGKILL", expose: [80], labels };
      const definition = { ...own, environment: { ID: id }, ...(hasPlainName && { container_name: service }) };
      const file = { services: { [service]: definition }, networks: { default: { name: "dcos", external: true } } };
      await host.machine.write(`${WORK_DIR}/${project}-${service}.yaml`, JSON.stringify(file).replaceAll("$", "$$$$"));
      await this.#runCompose(deployment, `up --detach --scale ${service}=${replicas}`);
      return;
    }
    const options = Object.entries(labels).map(([key, value]) => `--label ${quoteWord(`${key}=${value}`)}`);
    for (let replica = 0; replica < replicas; replica++)
      await host.must(`docker run --detach --name ${nameContainer(deployment, replica)} --network dcos --expose 80 \
        --env ID=${id} ${options.join(" ")} busybox sh -c ${quoteWord(SERVER)}`);
  }
}
