import { pick, seededRandom } from "../../support/random.ts";

// The names are those of the examples in docs/reference/openapi.yaml, so that the example requests find an object.
export const FRAMEWORK = "lab";
export const SERVICE = "web";
export const HOSTNAME = "shop.example";
/** The service of the attached containers, which every policy selects. */
export const PROTECTED = "db";
export const POLICY = "first";
export const PORT = 8080;
/** The addresses of the tasks without a container. The host itself answers at all of them. */
export const TASK_SUBNET = "9.200.0.0/16";

export interface FileTask {
  readonly id: string;
  readonly name: string;
  readonly addresses: readonly string[];
  readonly ports: readonly { readonly container: number; readonly vips?: readonly string[] }[];
  readonly labels: Readonly<Record<string, string>>;
}

const TIERS = ["front", "back", "batch", "cache"];
const TASKS_PER_SERVICE = 2;
const PEERS_PER_POLICY = 3;
/** A prime below the size of `TASK_SUBNET`, so that any stride visits each address once. */
const ADDRESSES = 60_013;
const HOSTS_PER_BLOCK = 250;

/** Generates the objects of a cluster. Names, addresses and references depend on the seed. */
export class Inputs {
  readonly #random: () => number;
  readonly #stride: number;
  readonly #services: string[] = [];
  #names = 0;
  #addresses = 0;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
    this.#stride = 1 + Math.floor(this.#random() * (ADDRESSES - 1));
  }

  name(): string {
    const letters = Array.from({ length: 5 }, () => pick(this.#random, [..."bcdfghklmnprstvz"]));
    return `${letters.join("")}${this.#names++}`;
  }

  /** Returns the tasks of new services with a virtual IP each. */
  serviceTasks(count: number): FileTask[] {
    return Array.from({ length: count }, (_, index) => {
      if (index % TASKS_PER_SERVICE === 0) this.#services.push(this.name());
      return this.#balanced(this.#services.at(-1) ?? "");
    });
  }

  replica(): FileTask {
    return { ...this.#balanced(SERVICE), labels: { HAPROXY_0_VHOST: HOSTNAME } };
  }

  site(): FileTask {
    const name = this.name();
    return { ...this.task(name), labels: { HAPROXY_0_VHOST: `${name}.example` } };
  }

  task(name = this.name(), address = this.#address()): FileTask {
    const labels = { tier: pick(this.#random, TIERS) };
    return { id: this.name(), name, addresses: [address], ports: [{ container: PORT }], labels };
  }

  /** Returns a policy for one generated service and the attached containers. */
  policy(name = this.name()): object {
    const service = (): string => `${pick(this.#random, this.#services)}.${FRAMEWORK}`;
    const from = [{ service: [...new Set(Array.from({ length: PEERS_PER_POLICY }, service))] }, "nodes"];
    return {
      name,
      tasks: { service: [service(), `${PROTECTED}.${FRAMEWORK}`] },
      ingress: [
        { from, ports: [`tcp/${PORT}`] },
        { from: { service: `${SERVICE}.${FRAMEWORK}` }, ports: [`tcp/${PORT + 1}`] },
      ],
    };
  }

  #balanced(name: string): FileTask {
    return { ...this.task(name), ports: [{ container: PORT, vips: [`${name}:80`] }] };
  }

  #address(): string {
    const number = (++this.#addresses * this.#stride) % ADDRESSES;
    return `9.200.${Math.floor(number / HOSTS_PER_BLOCK)}.${1 + (number % HOSTS_PER_BLOCK)}`;
  }
}
