import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../inventory/identity.ts";
import { parsePolicy } from "../../../policy/document.ts";
import type { Policy, Selectable, SubjectPort } from "../../../policy/model.ts";
import { identifyDockerContainer, type LabeledContainer } from "./docker-identity.ts";

/** The ports that generated policies refer to. */
export const GENERATED_PORTS = [80, 81, 90] as const;

const PORT_RULES = [
  "tcp",
  "udp",
  "sctp/80",
  "tcp/80",
  "udp/81",
  "tcp/81-90",
  "udp/80-89",
  "tcp/web",
  "udp/web",
  "tcp/db",
];
const FRAMEWORKS = ["shop", "docker"];
const NAMES = ["web", "db", "cache"];
const SERVICES = ["db", ...FRAMEWORKS.flatMap((group) => [`db.${group}`, `*.${group}`])];
const ROLES = ["front", "back"];
const GROUPS = ["red", "green"];

/** Generates identities and policies from few values, so that selectors and rules often match and overlap. */
export class PolicyGenerator {
  /** `blocks` are the `addresses` peers to choose from. */
  constructor(
    private readonly random: () => number,
    private readonly networks: readonly string[],
    private readonly blocks: readonly object[],
  ) {}

  pick<T>(values: readonly T[]): T {
    return values[Math.floor(this.random() * values.length)] as T;
  }

  identity(): Omit<Selectable, "network"> & { readonly ports: SubjectPort[] } {
    const named = (protocol: "tcp" | "udp", name: string) =>
      this.random() < 0.6 ? [{ protocol, name, container: this.pick(GENERATED_PORTS) }] : [];
    const ports = [...named("tcp", "web"), ...named("udp", "web"), ...named("tcp", "db")];
    if (this.random() < 0.6) return { ...identifyDockerContainer(this.container()), ports };
    return {
      service: this.pick(NAMES),
      serviceGroup: this.pick(FRAMEWORKS),
      framework: this.pick(FRAMEWORKS),
      name: this.pick(NAMES),
      groups: GROUPS.filter(() => this.random() < 0.4),
      labels: this.#maybe(0.7, { role: this.pick(ROLES) }) as Record<string, string>,
      ports,
    };
  }

  container(): LabeledContainer {
    const labels = () =>
      ({
        ...this.#maybe(0.3, { "dcos.task": this.pick(NAMES) }),
        ...this.#maybe(0.4, { "dcos.framework": this.pick(["shop", "blog"]) }),
        ...this.#maybe(0.3, { [COMPOSE_PROJECT]: this.pick(["shop", "blog"]), [COMPOSE_SERVICE]: this.pick(NAMES) }),
        ...this.#maybe(0.5, { role: this.pick(ROLES) }),
      }) as Record<string, string>;
    const own = labels();
    const image = Object.entries(this.random() < 0.7 ? labels() : {}).filter(([key]) => !(key in own));
    return { name: this.pick(NAMES), own, image: Object.fromEntries(image) };
  }

  policy(name: string): Policy {
    const directions = this.pick([["ingress"], ["egress"], ["ingress", "egress"]]);
    const rules = directions.map((key) => [key, this.#list(0, 3, () => this.#rule(key === "ingress" ? "from" : "to"))]);
    const mode = this.random() < 0.3 ? "audit" : "enforce";
    return parsePolicy({ name, mode, tasks: this.#selector(), ...Object.fromEntries(rules) });
  }

  #rule(peerKey: string): object {
    const peer = () => this.pick([this.#selector(), this.#selector(), "nodes", this.pick(this.blocks)]);
    return {
      ...this.#maybe(0.85, { [peerKey]: this.#list(1, 3, peer) }),
      ...this.#maybe(0.75, { ports: this.#list(1, 4, () => this.pick(PORT_RULES)) }),
    };
  }

  #selector(): object {
    const match = (values: readonly string[]) =>
      this.pick([this.pick(values), this.pick(values), values.slice(0, 2), { not: [this.pick(values)] }]);
    return {
      ...this.#maybe(0.2, { service: match(SERVICES) }),
      ...this.#maybe(0.3, { framework: match(FRAMEWORKS) }),
      ...this.#maybe(0.3, { name: match(NAMES) }),
      ...this.#maybe(0.2, { network: match(this.networks) }),
      ...this.#maybe(0.2, { group: match(GROUPS) }),
      ...this.#maybe(0.3, { labels: { role: match(ROLES) } }),
    };
  }

  #list<T>(min: number, max: number, generate: () => T): T[] {
    return Array.from({ length: min + Math.floor(this.random() * (max - min + 1)) }, generate);
  }

  #maybe(probability: number, value: object): object {
    return this.random() < probability ? value : {};
  }
}
