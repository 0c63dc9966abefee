import { expect } from "chai";
import { pick } from "../random.ts";

// The manual's rules for services and their claims. test/sim/services.test.ts compares them with the agents' tables,
// and test/docker/services.test.ts with real traffic.

export const RUNTIMES = ["compose", "run", "podman", "nomad"] as const;
export type Runtime = (typeof RUNTIMES)[number];

export const PASSWORDS = ["one", "two"] as const;
export type Password = (typeof PASSWORDS)[number] | undefined;

export const PROJECTS = ["shop", "staging"] as const;
export const SERVICES = ["web", "app"] as const;
export const NOMAD_NAMESPACE = "jobs";
const PATHS = ["/", "/api"] as const;

/** The replicas of one version of a service on one node. */
export interface Deployment {
  /** Unique in a run. Each replica answers with this ID and its own name. */
  readonly id: string;
  readonly runtime: Runtime;
  /** Empty for `docker run` and Podman. */
  readonly project: string;
  readonly service: string;
  readonly node: number;
  readonly replicas: number;
  /** The container has the service's name, as with `container_name`, so other groups have a container of that name. */
  readonly hasPlainName: boolean;
  /** The label `dcos.framework`, which copies of a project have in common. It comes with `dcos.task`. */
  readonly framework?: string;
  readonly route?: { readonly host: string; readonly path: string; readonly password: Password };
  /** A TCP service port. */
  readonly port?: number;
  readonly vip?: string;
}

export type Step =
  /** Stops `old`, and then starts `next`. */
  | { readonly do: "deploy"; readonly old: Deployment | undefined; readonly next: Deployment | undefined }
  | { readonly do: "pause" | "resume" | "run once"; readonly deployment: Deployment }
  | { readonly do: "restart"; readonly node: number }
  /** Transfers a hostname, or one of its routes as `HOSTNAME/PATH`. */
  | { readonly do: "bind"; readonly target: string; readonly group: string }
  /** Lets every reservation expire. */
  | { readonly do: "wait" };

export type Request =
  | { readonly to: "host"; readonly host: string; readonly path: string; readonly password: Password }
  | { readonly to: "port"; readonly port: number }
  | { readonly to: "vip" | "name"; readonly name: string };

export interface ModelOptions {
  readonly random: () => number;
  readonly runtimes: readonly Runtime[];
  readonly nodes: number;
  /** Keeps the hostnames, ports and virtual IPs of consecutive runs in one cluster apart. */
  readonly run: number;
  readonly canWait: boolean;
}

/** One service's hold on a claim. */
interface Hold {
  isContested: boolean;
  isExpired: boolean;
}

export class Model {
  readonly #options: ModelOptions;
  readonly #hosts: readonly string[];
  readonly #running = new Set<Deployment>();
  readonly #paused = new Set<Deployment>();
  readonly #bound = new Map<string, string>();
  readonly #owners = new Map<string, { readonly group: string; readonly holds: Map<string, Hold> }>();
  readonly #requests = new Map<string, Request>();
  #count = 0;

  constructor(options: ModelOptions) {
    this.#options = options;
    this.#hosts = ["a", "b"].map((name) => `${name}.run${options.run}.example`);
  }

  get running(): Deployment[] {
    return [...this.#running];
  }

  /** Chooses a step, and applies it to the model. */
  next(): Step {
    const step = this.#choose();
    if (step.do === "deploy") {
      for (const set of [this.#running, this.#paused]) if (step.old) set.delete(step.old);
      this.#updateOwners();
      if (step.next) this.#start(step.next);
    } else if (step.do === "pause") this.#paused.add(step.deployment);
    else if (step.do === "resume") this.#paused.delete(step.deployment);
    else if (step.do === "bind") this.#bound.set(step.target, step.group);
    else if (step.do === "wait") for (const hold of this.#listHolds()) hold.isExpired = true;
    this.#updateOwners();
    return step;
  }

  /** Returns one list of requests for each claim that has been made. They differ only in their password. */
  listRequests(): Request[][] {
    return [...this.#requests.values()].map((request) =>
      request.to === "host" ? [undefined, ...PASSWORDS].map((password) => ({ ...request, password })) : [request],
    );
  }

  /** `answers` has the distinct answers to each of the requests, in the form `DEPLOYMENT REPLICA`. */
  check(requests: readonly Request[], answers: readonly (readonly string[])[]): void {
    const [first] = requests as [Request];
    const claim = this.#findClaim(first);
    const claimants = this.running.filter((each) => listClaims(each).includes(claim));
    const owned = claimants.filter((each) => groupOf(each) === this.#ownerOf(claim));
    // A name also resolves to a task that is not ready.
    const ready = owned.filter((each) => first.to === "name" || !this.#paused.has(each));
    for (const [index, request] of requests.entries()) {
      const admits = ({ route }: Deployment) =>
        request.to !== "host" || route?.password === undefined || route.password === request.password;
      const reached = answers[index]?.map((answer) => answer.split(" ")[0]);
      const allowed = ready.filter(admits).map(({ id }) => id);
      expect(allowed, `the receivers of ${JSON.stringify(request)}`).to.include.members(reached ?? []);
    }
    const all = [...new Set(answers.flat())];
    const countReached = ({ id }: Deployment) => all.filter((answer) => answer.startsWith(`${id} `)).length;
    const served = mustAllServe(first, owned) ? ready : ready.filter((each) => countReached(each) > 0);
    expect(served.length > 0, `${claim} is served`).to.equal(ready.length > 0);
    for (const each of served) expect(countReached(each), `replicas of ${each.id} at ${claim}`).to.equal(each.replicas);
  }

  #choose(): Step {
    const { random, nodes, canWait } = this.#options;
    const kind = pick(random, ["deploy", "deploy", "deploy", "deploy", "stop", "pause", "once", "restart", "other"]);
    const deployment = this.#running.size === 0 ? undefined : pick(random, this.running);
    if (deployment === undefined) return this.#chooseDeployment();
    if (kind === "stop") return { do: "deploy", old: deployment, next: undefined };
    if (kind === "pause") return { do: this.#paused.has(deployment) ? "resume" : "pause", deployment };
    if (kind === "once" && deployment.runtime === "compose") return { do: "run once", deployment };
    // A restart extends the reservations of its node, and the model does not know which node holds them.
    if (kind === "restart" && !this.#listHolds().some(({ isExpired }) => isExpired))
      return { do: "restart", node: Math.floor(random() * nodes) };
    if (kind !== "other") return this.#chooseDeployment();
    if (canWait && random() < 0.7 && !this.#hasSeveralRivals()) return { do: "wait" };
    const { route, project } = deployment;
    if (route === undefined || project === "") return this.#chooseDeployment();
    return { do: "bind", target: pick(random, [route.host, route.host + route.path]), group: project };
  }

  #chooseDeployment(): Step {
    const { random, runtimes, nodes, run } = this.#options;
    const runtime = pick(random, [...runtimes, "compose"] as const);
    const project = runtime === "compose" ? pick(random, PROJECTS) : runtime === "nomad" ? NOMAD_NAMESPACE : "";
    const place = { runtime, project, service: pick(random, SERVICES), node: Math.floor(random() * nodes) };
    const isSameService = (each: Deployment) =>
      each.runtime === runtime && each.project === project && each.service === place.service;
    const old = this.running.find((each) => isSameService(each) && each.node === place.node);
    const model = this.running.find(isSameService);
    const route = { host: pick(random, this.#hosts), path: pick(random, ["/", ...PATHS]), password: undefined };
    const fresh: Partial<Deployment> = {
      ...(runtime !== "nomad" && random() < 0.3 && { framework: `common${run}` }),
      ...(random() < 0.8 ? { route } : { port: 10_000 + (run % 20_000) }),
      ...(random() < 0.5 && { vip: `api${run}` }),
    };
    // Most deployments repeat the labels of a running replica, perhaps with another password.
    const labels = model !== undefined && random() < 0.7 ? model : fresh;
    const password = random() < 0.4 ? pick(random, PASSWORDS) : undefined;
    const replicas = pick(random, [1, 1, 2]);
    const isNameFree = !this.running.some(
      (each) => each !== old && each.node === place.node && each.service === place.service && each.hasPlainName,
    );
    const next: Deployment = {
      ...labels,
      ...place,
      ...(labels.route && random() < 0.4 && { route: { ...labels.route, password } }),
      id: `d${run}-${++this.#count}`,
      replicas,
      hasPlainName: replicas === 1 && runtime !== "nomad" && isNameFree && random() < 0.6,
    };
    return { do: "deploy", old, next };
  }

  #start(deployment: Deployment): void {
    this.#running.add(deployment);
    const { route, port } = deployment;
    for (const claim of listClaims(deployment)) {
      const [to, name = ""] = claim.split(" ");
      if (to === "vip" || to === "name") this.#requests.set(claim, { to, name });
      else this.#requests.set(claim, route ? { to: "host", ...route } : { to: "port", port: port ?? 0 });
    }
  }

  /** A request for a path without a route goes to the route for `/`. */
  #findClaim(request: Request): string {
    if (request.to === "port") return `port ${request.port}`;
    if (request.to !== "host") return `${request.to} ${request.name}`;
    const claim = `host ${request.host} ${request.path}`;
    const isRouted = this.running.some(
      (each) => listClaims(each).includes(claim) && groupOf(each) === this.#ownerOf(claim),
    );
    return isRouted ? claim : `host ${request.host} /`;
  }

  #ownerOf(claim: string): string | undefined {
    const [, host = "", path = ""] = claim.split(" ");
    return this.#bound.get(host + path) ?? this.#bound.get(host) ?? this.#owners.get(claim)?.group;
  }

  #listHolds(): Hold[] {
    return [...this.#owners.values()].flatMap(({ holds }) => [...holds.values()]);
  }

  /** If a reservation ends while several groups wait, the manual does not say which of them gets the claim. */
  #hasSeveralRivals(): boolean {
    return [...this.#owners].some(([claim, { group }]) => {
      const groups = new Set(this.running.filter((each) => listClaims(each).includes(claim)).map(groupOf));
      return !groups.has(group) && groups.size > 1;
    });
  }

  #updateOwners(): void {
    for (const claim of this.#requests.keys()) {
      const claimants = this.running.filter((each) => listClaims(each).includes(claim));
      this.#updateHolds(claim, claimants);
      if (this.#owners.has(claim) || claimants[0] === undefined) continue;
      this.#owners.set(claim, { group: groupOf(claimants[0]), holds: new Map() });
      this.#updateHolds(claim, claimants);
    }
  }

  #updateHolds(claim: string, claimants: readonly Deployment[]): void {
    const owner = this.#owners.get(claim);
    if (owner === undefined) return;
    const own = claimants.filter((each) => groupOf(each) === owner.group);
    const isContested = own.length < claimants.length;
    for (const each of own) owner.holds.set(`${each.service} ${frameworkOf(each)}`, { isContested, isExpired: false });
    for (const [key, hold] of owner.holds)
      if (hold.isExpired && !(hold.isContested && isContested && own.length === 0)) owner.holds.delete(key);
    if (owner.holds.size === 0) this.#owners.delete(claim);
  }
}

export function groupOf(deployment: Deployment): string {
  return deployment.project || frameworkOf(deployment);
}

function frameworkOf({ runtime, project, framework }: Deployment): string {
  if (runtime === "nomad") return project;
  return framework ?? (runtime === "podman" ? "podman" : "docker");
}

function listClaims(deployment: Deployment): string[] {
  const { route, port, vip, service, framework } = deployment;
  const namespaces = [...new Set([groupOf(deployment), frameworkOf(deployment)])];
  return [
    route ? `host ${route.host} ${route.path}` : `port ${port}`,
    ...(vip === undefined ? [] : namespaces.map((namespace) => `vip ${vip}.${namespace}`)),
    ...(deployment.project === "" ? [] : [`name ${service}.${deployment.project}`]),
    ...(framework ? [`name ${service}.${framework}`] : []),
  ];
}

/** One route leads to one version of one service, and requests can satisfy only one password. */
function mustAllServe({ to }: Request, owned: readonly Deployment[]): boolean {
  if (to === "vip" || to === "name") return true;
  const versions = new Set(owned.map((each) => `${each.service} ${frameworkOf(each)}`));
  return versions.size === 1 && new Set(owned.flatMap(({ route }) => route?.password ?? [])).size < 2;
}

/** The output of `openssl passwd -5 -salt dcos PASSWORD`. */
export const HASHES: Readonly<Record<NonNullable<Password>, string>> = {
  one: "$5$dcos$GB9Fkao/nKOY.qfymGo71ZBLIBPP5BSmsvXNHxIuiM7",
  two: "$5$dcos$ItmoMEGkwiYpyjMdLmrv7bNPJp43icjjxvls45eoCX5",
};

/** Returns the labels that a user writes. Containers that Compose does not name need `dcos.task` to be replicas. */
export function labelsOf(deployment: Deployment): Record<string, string> {
  const { runtime, service, route, port, vip, framework, hasPlainName } = deployment;
  const needsName = framework !== undefined || ((runtime === "run" || runtime === "podman") && !hasPlainName);
  return {
    HAPROXY_GROUP: "external",
    ...(route && { HAPROXY_0_VHOST: route.host }),
    ...(route && route.path !== "/" && { HAPROXY_0_PATH: route.path }),
    ...(route?.password && { HAPROXY_0_AUTH: `site:user:${HASHES[route.password]}` }),
    // The clients use plain HTTP. All replicas of a route have the label, because it is part of a version's routing.
    ...(route && { HAPROXY_0_REDIRECT_TO_HTTPS: "false" }),
    ...(port && { HAPROXY_0_PORT: String(port) }),
    ...(vip && { VIP_0: `/${vip}:80` }),
    ...(framework && { "dcos.framework": framework }),
    ...(needsName && { "dcos.task": service }),
  };
}

export function nameContainer({ project, service, hasPlainName }: Deployment, replica: number): string {
  return hasPlainName ? service : `${project || "plain"}-${service}-${replica + 1}`;
}
