import type { FeatureContext } from "../../../agent/feature.ts";
import { DNS_STATE } from "../../../dns/agent/state.ts";
import { tryParseUpstream } from "../../../dns/endpoint.ts";
import type { UpstreamStatus } from "../../../dns/forward/upstream.ts";
import { formatIp } from "../../../lib/address.ts";
import { backoffMs } from "../../../lib/backoff.ts";
import { evidenceFeature } from "../../evidence/agent/feature.ts";
import type { Explanation } from "../../evidence/model.ts";
import { blamesHost } from "../judge.ts";
import { FIRST_PORT, PORT_COUNT, Prober } from "./probes.ts";

/** The pause between two captures of one upstream. It doubles while the host is not at fault. */
const BACKOFF_MS = { first: 30_000, max: 600_000 } as const;

interface Failing {
  /** Monotonic time. */
  dueAt: number;
  captures: number;
  cause?: Explanation | undefined;
}

/** Finds out whether this host stops the DNS server's queries to an upstream that is failing. */
export class UpstreamWatch {
  readonly #context: FeatureContext;
  #failing = new Map<string, Failing>();
  #isCapturing = false;

  constructor(context: FeatureContext) {
    this.#context = context;
  }

  /** Returns the faults of this host, by upstream. */
  causes(): Record<string, Explanation> {
    return Object.fromEntries([...this.#failing].flatMap(([name, { cause }]) => (cause ? [[name, cause]] : [])));
  }

  /** Never rejects. */
  async poll(): Promise<void> {
    const { state, clock } = this.#context;
    const zones = DNS_STATE.read(state)?.report().forwarding.zones ?? [];
    const suspects = zones.flatMap(({ upstreams }) => upstreams).filter(isSuspect);
    const now = clock.monotonic();
    this.#failing = new Map(
      suspects.map(({ upstream }) => [upstream, this.#failing.get(upstream) ?? { dueAt: now, captures: 0 }]),
    );
    const status = suspects.find(({ upstream }) => (this.#failing.get(upstream)?.dueAt ?? now) <= now);
    const failing = status && this.#failing.get(status.upstream);
    if (status === undefined || failing === undefined || this.#isCapturing) return;
    this.#isCapturing = true;
    const explanation = await this.#capture(status).catch(() => undefined);
    failing.cause = explanation && blamesHost(explanation) ? explanation : undefined;
    failing.captures = failing.cause === undefined ? failing.captures + 1 : 1;
    failing.dueAt = clock.monotonic() + backoffMs(BACKOFF_MS, failing.captures);
    this.#isCapturing = false;
    if (failing.cause !== undefined) this.#context.notifyStateChanged();
  }

  async #capture({ upstream, health }: UpstreamStatus): Promise<Explanation | undefined> {
    const { kernel, clock, random } = this.#context;
    const endpoint = tryParseUpstream(upstream);
    if (endpoint === undefined) return undefined;
    const { ip, port } = endpoint;
    const [protocol, sourcePort] = [
      health === "down" ? "udp" : "tcp",
      FIRST_PORT + Math.floor(random() * PORT_COUNT),
    ] as const;
    const query = new Prober(kernel, clock, random).query(protocol, "");
    const send = () => query({ source: { family: ip.family, value: 0n }, sourcePort, destination: ip, port });
    const request = { flow: { protocol, sourcePort, destination: formatIp(ip), destinationPort: port } };
    return (await this.#context.get(evidenceFeature).captureFlow(request, send)).explanation;
  }
}

/** An upstream that never answered is usually misconfigured, unless the host refused to send the query. */
function isSuspect({ health, answered, lastFailure = "", tcpFailure }: UpstreamStatus): boolean {
  if (health === "down") return answered > 0 || /^(?:EPERM|EACCES)/.test(lastFailure);
  return health === "good" && tcpFailure !== undefined;
}
