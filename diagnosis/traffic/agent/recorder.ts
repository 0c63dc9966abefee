import { REFUSALS } from "../../../agent/contracts/refusals.ts";
import type { FeatureContext } from "../../../agent/feature.ts";
import { listDnsAddresses } from "../../../cluster/networks/name-servers.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { VIP_STATE } from "../../../l4lb/agent/state.ts";
import { L7_STATE } from "../../../l7lb/agent/state.ts";
import { contains, formatIp, parseIp } from "../../../lib/address.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import { createLocator, type Locator } from "../../../policy/agent/locator.ts";
import type { Denial } from "../../../policy/denials/denial.ts";
import { type ClientFailure, type ClientObservations, MAX_CLIENT_NOTICES } from "../../rules/clients.ts";
import { edgeKey, type TrafficReading } from "../edge.ts";
import type { FailingPath, FailureTracker } from "../failures.ts";
import { TrafficHistory } from "../history.ts";
import { OutcomeTracker } from "../outcomes.ts";
import { zeroCounts } from "../pairs.ts";
import { MAX_PAIRS, MINUTE_MS, type PairTraffic, type TrafficQuery } from "../report.ts";
import { isVisitor } from "../table.ts";
import { HolderFinder } from "./holders.ts";
import { PairNamer } from "./naming.ts";
import { markRefusals, omitRepeatedDrops } from "./refusals.ts";
import { RequestSampler } from "./requests.ts";
import { type NodeAnswer, packCounts } from "./rpc.ts";
import { addTargets } from "./targets.ts";

/** HAProxy's statistics grow with the number of backends, so they are read less often than the kernel's counters. */
const REQUEST_INTERVAL_MS = 19_000;
/** Applies while the readings fail. */
const MAX_WAITING_DENIALS = 10_000;

/** Records this node's traffic by service. It has no timer: the readings of the kernel's counters drive it. */
export class TrafficRecorder {
  readonly #context: Pick<FeatureContext, "clock" | "state">;
  readonly #failures: Pick<FailureTracker, "listPaths" | "listSuspects">;
  readonly #locator: Locator;
  readonly #source: ClusterSource;
  /** The result of the last reading. */
  clients: ClientObservations = {};
  readonly #history = new TrafficHistory();
  readonly #outcomes = new OutcomeTracker();
  readonly #holders: HolderFinder;
  readonly #namer: PairNamer;
  readonly #requests: RequestSampler;
  /** Denials and requests, which the next reading adds to the history. */
  readonly #waiting: PairTraffic[] = [];
  #isSampling = false;
  /** Monotonic times. */
  readonly #startedAt: number;
  #recordedAt: number;
  #sampledAt = Number.NEGATIVE_INFINITY;
  #overflowedAt = Number.NEGATIVE_INFINITY;

  constructor(
    context: Pick<FeatureContext, "clock" | "state" | "config">,
    source: ClusterSource,
    failures: Pick<FailureTracker, "listPaths" | "listSuspects">,
  ) {
    const { clock, config } = context;
    const { view } = source.facts;
    const locator = createLocator(source, config);
    const now = (): number => clock.monotonic();
    const dnsAddresses = new Set(listDnsAddresses(config).map(formatIp));
    this.#context = context;
    this.#failures = failures;
    this.#locator = locator;
    this.#source = source;
    this.#holders = new HolderFinder(view, source.self.id, now);
    this.#namer = new PairNamer({ ...locator, dnsAddresses, now });
    this.#requests = new RequestSampler(() => view.snapshot().inventory.registrations.values());
    this.#startedAt = now();
    this.#recordedAt = now();
  }

  async record(reading: TrafficReading): Promise<void> {
    const { clock, state } = this.#context;
    const now = clock.monotonic();
    if (reading.overflow > 0) this.#overflowedAt = now;
    if (this.#failures.listSuspects(clock.now()).some(({ client }) => isVisitor(client)))
      await REFUSALS.read(state)?.refresh();
    await runSliced(this.#recordEdges(reading), clock);
    this.#recordedAt = now;
    // A stalled HAProxy must not delay the next reading.
    if (!this.#isSampling && now - this.#sampledAt >= REQUEST_INTERVAL_MS) void this.#recordRequests(now);
  }

  recordDenial({ client, server, protocol, port, count, policies }: Denial): void {
    if (this.#waiting.length >= MAX_WAITING_DENIALS) return;
    const ends = { client: this.#namer.nameParty(client), server: this.#namer.nameParty(server) };
    this.#waiting.push({ ...ends, protocol, port, ...zeroCounts(), denied: count, policies });
  }

  answer(query: TrafficQuery): NodeAnswer {
    const { clock } = this.#context;
    const [wall, now] = [clock.now(), clock.monotonic()];
    const { pairs, other, minutes, hasOverflowed } = this.#history.read(wall, query);
    const windowStart = now - query.minutes * MINUTE_MS - (wall % MINUTE_MS);
    const overflow =
      this.#overflowedAt >= windowStart
        ? "the kernel's counters were full, so some traffic was not counted"
        : `the node has more than ${MAX_PAIRS} pairs, so the least active ones are counted as other traffic`;
    return {
      ...((hasOverflowed || this.#overflowedAt >= windowStart) && { overflow }),
      namesServices: true,
      minute: Math.floor(wall / MINUTE_MS),
      ageMs: now - this.#startedAt,
      coveredMs: Math.max(0, this.#recordedAt - Math.max(windowStart, this.#startedAt)),
      pairs: pairs.map((entry) => {
        const { client, server, protocol, port, vip, policies } = entry;
        return { client, server, protocol, port, vip, policies, counts: packCounts(entry) };
      }),
      other: packCounts(other),
      minutes: minutes.map(packCounts),
    };
  }

  stop(): void {
    this.#holders.stop();
  }

  *#recordEdges({ edges }: TrafficReading): Generator<void> {
    const { state, clock } = this.#context;
    const rows = () => VIP_STATE.read(state)?.current()?.rows() ?? [];
    const suspects = yield* addTargets(this.#failures.listSuspects(clock.now()), rows());
    const policies = yield* markRefusals(suspects, suspects.length === 0 ? undefined : REFUSALS.read(state));
    const paths = this.#failures.listPaths(clock.now());
    const failed = paths.filter(({ refusal }) => refusal === undefined);
    const refused = omitRepeatedDrops(
      paths.filter(({ refusal }) => refusal !== undefined),
      suspects,
    );
    // Each kind has its own limit, so that refused clients cannot displace a fault.
    const worst = [failed, refused]
      .flatMap((each) => each.slice(0, MAX_CLIENT_NOTICES))
      .map((path) => ({ ...path, backend: path.backends[0] ?? path.destination }));
    const [targeted, failing] = [yield* addTargets(edges, rows()), yield* addTargets(worst, rows())];
    const holders = yield* this.#holders.find([...targeted, ...failing]);
    const described = failing.map((path) => ({
      ...path,
      origin: this.#findOrigin(path),
      node: this.#findNode(path.backend),
      clientName: path.refusal?.client ?? holders.get(path.client)?.name,
      serverName: path.refusal?.server ?? (holders.get(path.targetKey) ?? holders.get(path.backend))?.name,
    }));
    this.clients = {
      clientFailures: { total: failed.length, worst: described.filter(({ refusal }) => refusal === undefined) },
      clientRefusals: { total: refused.length, worst: described.filter(({ refusal }) => refusal !== undefined) },
    };
    const named = targeted.values().map((edge) => {
      const refusing = policies.size === 0 ? undefined : policies.get(edgeKey(edge));
      return [{ ...this.#namer.nameEdge(edge, holders), ...(refusing && { policies: refusing }) }, edge] as const;
    });
    const traffic = yield* this.#outcomes.convert(named);
    yield* this.#history.record(clock.now(), [...traffic, ...this.#waiting.splice(0)]);
  }

  #findOrigin({ client, isRemote }: FailingPath): ClientFailure["origin"] {
    if (isVisitor(client)) return "visitors";
    const node = this.#locator.nodeAt(client)?.node;
    if (node === this.#source.self.id) return "host";
    return isRemote ? "remote" : "container";
  }

  #findNode(address: string): string | undefined {
    const ip = parseIp(address);
    const owner = this.#source
      .current()
      ?.cluster.nodes.find(({ subnets }) =>
        subnets.values().some(({ v4, v6 }) => [v4, v6].some((subnet) => subnet !== undefined && contains(subnet, ip))),
      );
    return owner?.name ?? this.#locator.nodeAt(address)?.node;
  }

  async #recordRequests(now: number): Promise<void> {
    this.#isSampling = true;
    this.#sampledAt = now;
    const traffic = await this.#requests.sample([...(L7_STATE.read(this.#context.state)?.pools() ?? [])]);
    this.#waiting.push(...traffic);
    this.#isSampling = false;
  }
}
