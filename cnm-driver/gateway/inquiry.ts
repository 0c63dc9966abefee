import { formatIp, type Ip } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import type { Engine, EngineContainer } from "../engine.ts";
import type { EndpointRecord, RecordedPort } from "../record.ts";
import { precedes } from "./rival.ts";

/** The minimum time between two lists of containers, which are costly for Docker while it starts many of them. */
const LIST_GAP_MS = 40;

/** Asks Docker what its calls to the driver omit. Each answer is undefined until the container has started. */
export class DockerInquiry {
  readonly #engine: Pick<Engine, "runningContainers" | "networks">;
  readonly #clock: Clock;
  #nextList: Promise<readonly EngineContainer[]> | undefined;
  #listedAt = Number.NEGATIVE_INFINITY;

  constructor(engine: Pick<Engine, "runningContainers" | "networks">, clock: Clock) {
    this.#engine = engine;
    this.#clock = clock;
  }

  /** Returns the host ports that Docker has bound for the endpoint's container. */
  async findPorts({ id }: EndpointRecord): Promise<readonly RecordedPort[] | undefined> {
    return (await this.#findContainer(id))?.ports;
  }

  /** Returns true if Docker would prefer one of a container's `own` endpoints to the network that has this gateway. */
  async outranks(own: readonly EndpointRecord[], gateway: Ip): Promise<boolean | undefined> {
    const endpoints = (await this.#findContainer(own[0]?.id))?.endpoints;
    if (endpoints === undefined) return undefined;
    const rival = endpoints.find((each) => each.gateway === formatIp(gateway));
    // The container has set the route itself.
    if (rival === undefined) return false;
    const networks = await this.#engine.networks(() => false);
    const isInternal = networks.some(({ name, internal }) => name === rival.network && internal);
    return endpoints.some((each) => own.some(({ id }) => id === each.id) && precedes(each, { ...rival, isInternal }));
  }

  /** Returns the IDs of a container's endpoints, starting with the one that Docker prefers as the gateway. */
  async listInOrder({ id }: EndpointRecord): Promise<string[] | undefined> {
    const endpoints = (await this.#findContainer(id))?.endpoints;
    return endpoints?.toSorted((a, b) => (precedes(a, b) ? -1 : 1)).map((each) => each.id);
  }

  async #findContainer(endpoint: string | undefined): Promise<EngineContainer | undefined> {
    this.#nextList ??= this.#list();
    return (await this.#nextList).find(({ endpoints }) => endpoints.some(({ id }) => id === endpoint));
  }

  async #list(): Promise<readonly EngineContainer[]> {
    try {
      await sleep(this.#clock, Math.max(0, this.#listedAt + LIST_GAP_MS - this.#clock.monotonic()));
      return await this.#engine.runningContainers();
    } finally {
      this.#listedAt = this.#clock.monotonic();
      this.#nextList = undefined;
    }
  }
}
