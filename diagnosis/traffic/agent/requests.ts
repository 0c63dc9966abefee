import { chooseTaskAt } from "../../../inventory/find.ts";
import type { RegisteredTask } from "../../../inventory/task.ts";
import { formatService } from "../../../inventory/workload.ts";
import type { Backend } from "../../../l7lb/pool.ts";
import type { PoolReport } from "../../../l7lb/report.ts";
import type { ResponseCounts } from "../../../l7lb/server-state.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { zeroCounts } from "../pairs.ts";
import type { PairTraffic } from "../report.ts";
import { MAX_NAME_LENGTH, serviceParty } from "./naming.ts";

const NONE: ResponseCounts = { requests: 0, errors: 0 };

/** Turns the response counters of HAProxy's backends into traffic. The kernel counts the connections and bytes. */
export class RequestSampler {
  readonly #listTasks: () => Iterable<RegisteredTask>;
  #last = new Map<string, ReadonlyMap<string, ResponseCounts>>();
  /** By pool and backend. A backend that has lost its tasks keeps its service, which is when its errors matter. */
  #services = new Map<string, string | undefined>();

  constructor(listTasks: () => Iterable<RegisteredTask>) {
    this.#listTasks = listTasks;
  }

  /** Returns the responses since the previous call. The first sample of a pool is only a baseline. */
  async sample(pools: Iterable<Pick<PoolReport, "name" | "pool" | "balancer">>): Promise<PairTraffic[]> {
    const samples = new Map<string, ReadonlyMap<string, ResponseCounts>>();
    const services = new Map<string, string | undefined>();
    const traffic: PairTraffic[] = [];
    const indexTasks = memoLast(() => Map.groupBy(this.#listTasks(), ({ body }) => body.id));
    const findService = ({ servers: [server] }: Backend): string | undefined => {
      const task = server && chooseTaskAt(indexTasks().get(server.task) ?? [], server.ip);
      return task && formatService(task);
    };
    for (const { name, pool, balancer } of pools) {
      const before = this.#last.get(name);
      // The balancer reports an unresponsive HAProxy, and the next sample includes the missed responses.
      const counts =
        (await balancer()
          ?.readResponseCounts()
          .catch(() => undefined)) ?? before;
      if (counts === undefined) continue;
      samples.set(name, counts);
      for (const backend of pool().backends.values()) {
        const key = `${name} ${backend.name}`;
        const service = this.#services.get(key) ?? findService(backend);
        services.set(key, service);
        const added = subtract(counts.get(backend.name) ?? NONE, (before ?? counts).get(backend.name) ?? NONE);
        if (added.requests === 0) continue;
        const client = { kind: "balancer", name: name.slice(0, MAX_NAME_LENGTH) } as const;
        traffic.push({
          client,
          server: serviceParty(service ?? backend.name),
          protocol: "http",
          port: 0,
          ...zeroCounts(),
          ...added,
        });
      }
    }
    this.#last = samples;
    this.#services = services;
    return traffic;
  }
}

/** A reload restarts the counters. */
function subtract(now: ResponseCounts, before: ResponseCounts): ResponseCounts {
  const isRestarted = now.requests < before.requests || now.errors < before.errors;
  return isRestarted ? now : { requests: now.requests - before.requests, errors: now.errors - before.errors };
}
