import type { QueryBody, ZonesBody } from "../../dns/api/dns.ts";
import { formatRcode, RCODE } from "../../dns/codes.ts";
import { type Endpoint, tryParseUpstream } from "../../dns/endpoint.ts";
import { DOCKER_RESOLVER } from "../../dns/sandbox/access.ts";
import { NO_ANSWER } from "../../kernel/sockets/client.ts";
import { isOwnTable } from "../../kernel/trace/events.ts";
import { equalIp, type Family, formatIp, type Ip, isLoopback } from "../../lib/address.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { readText } from "../../lib/storage/text-file.ts";
import { isConclusive } from "../canary/report.ts";
import type { CaptureResult } from "../evidence/model.ts";
import type { TraceContext } from "./context.ts";
import { isSilent, queryServer } from "./dns-query.ts";
import { asWarning, type Hop } from "./hop.ts";
import { listFamilies, type TraceOrigin } from "./origin.ts";
import { withSocket } from "./probe.ts";
import { buildFailedHop, describeOutcome, explainFailure, isPathFault, type Reason } from "./reasons.ts";
import {
  type DnsAttempt,
  isNegative,
  lookUp,
  parseResolverConfig,
  type ResolverConfig,
  type SendQuery,
} from "./resolver.ts";
import { type Answer, findSearchCapture } from "./search-list.ts";
import { traceUpstreams, type UpstreamFault } from "./upstream.ts";

const QUERY_MS = 2000;
/** Long enough for a forwarder to detect and report that its upstreams are down. */
const REPEATED_QUERY_MS = 4000;

export interface Resolution {
  readonly hop: Hop;
  /** The problems of a lookup that succeeded. */
  readonly others: readonly Hop[];
  readonly addresses: readonly Ip[];
  /** True if a server responded, even with an error. */
  readonly isAnswered: boolean;
}

/** Resolves names from the origin's network namespace, and explains failed lookups. */
export class NameTracer {
  readonly #context: TraceContext;
  readonly #origin: TraceOrigin;
  /** The endpoints of the node's DNS server. Empty if it is disabled. */
  readonly #own: readonly Endpoint[];
  readonly #config: ResolverConfig;
  /** The capture of the first query without a response, by server and protocol. */
  readonly #captures = new Map<string, CaptureResult | undefined>();

  private constructor(context: TraceContext, origin: TraceOrigin, own: readonly Endpoint[]) {
    this.#context = context;
    this.#origin = origin;
    this.#own = own;
    const { resolvConf, hosts } = origin.files;
    // The CNI plugins and the Docker driver give containers the node's DNS server.
    this.#config =
      resolvConf === undefined && own.length > 0
        ? { ...parseResolverConfig("", hosts), servers: own.slice(0, 1) }
        : parseResolverConfig(resolvConf ?? readText("/etc/resolv.conf") ?? "", hosts);
  }

  static async open(context: TraceContext, origin: TraceOrigin): Promise<NameTracer> {
    const zones = (await context.query("/v1/dns/zones").catch(() => undefined)) as ZonesBody | undefined;
    const own = (zones?.listening ?? []).flatMap((text) => tryParseUpstream(text) ?? []);
    const families = listFamilies(origin);
    const rank = ({ ip }: Endpoint): number => Number(!families.includes(ip.family));
    return new NameTracer(
      context,
      origin,
      own.toSorted((a, b) => rank(a) - rank(b)),
    );
  }

  get hasClusterDns(): boolean {
    return this.#own.length > 0;
  }

  /** Returns the agent's own answer, without sending a packet from the origin. */
  async queryAgent(name: string): Promise<QueryBody | undefined> {
    const path = `/v1/dns/query?${new URLSearchParams({ name })}`;
    return (await this.#context.query(path).catch(() => undefined)) as QueryBody | undefined;
  }

  async resolve(name: string, families = listFamilies(this.#origin)): Promise<Resolution> {
    const { addresses, attempts } = await lookUp(this.#config, name, families, this.#send);
    const isAnswered = addresses.length > 0 || attempts.some(({ rcode }) => rcode !== undefined);
    if (addresses.length === 0) return { hop: await this.#explain(name, attempts), others: [], addresses, isAnswered };
    const found = attempts.find((attempt) => attempt.addresses?.length);
    const source = found === undefined ? "in the hosts file" : `using ${this.#describeServer(found)}`;
    const text = `${found?.question.name ?? name} resolves to ${addresses.map(formatIp).join(", ")} ${source}`;
    const capture =
      found && (await this.#findSearchCapture({ name, queried: found.question.name, addresses }, families));
    if (capture !== undefined)
      return { hop: buildFailedHop("name", text, capture), others: [], addresses: [], isAnswered };
    const others = [...this.#listDelays(attempts), ...(found === undefined ? [] : await this.#checkUpstreams(found))];
    return { hop: { hop: "name", ok: true, text }, others, addresses, isAnswered };
  }

  #findSearchCapture(answer: Answer, families: readonly Family[]): Promise<Reason | undefined> {
    return findSearchCapture(answer, {
      resolveExactly: async (name) => (await lookUp(this.#config, `${name}.`, families, this.#send)).addresses,
      isInClusterZone: async (name) => (await this.queryAgent(name))?.zone !== undefined,
    });
  }

  /** Repeats the first unanswered query to a server in a capture. That is also the retry that a resolver would make. */
  readonly #send: SendQuery = async (server, protocol, question) => {
    const first = await withSocket(this.#origin, { protocol, ip: server.ip }, (socket) =>
      queryServer(socket, server, question, QUERY_MS),
    );
    const key = keyOf({ server, protocol });
    if (!isSilent(first) || this.#captures.has(key)) return first;
    const { outcome, capture } = await this.#context.capturer.fromSocket(this.#origin, protocol, server, (again) =>
      queryServer(again, server, question, REPEATED_QUERY_MS),
    );
    if (isSilent(outcome)) this.#captures.set(key, capture);
    else if (outcome.rcode !== RCODE.SERVFAIL)
      this.#context.missing.add(`one DNS query to ${formatIp(server.ip)} failed, but its captured retry succeeded`);
    return outcome;
  };

  /** A client waits for a silent server before it uses the next one. */
  #listDelays(attempts: readonly DnsAttempt[]): Hop[] {
    const silent = new Map(attempts.filter(isSilent).map((attempt) => [keyOf(attempt), attempt]));
    return [...silent.values()].map((attempt) =>
      asWarning(this.#explainSilence(`an ${attempt.question.family === 4 ? "A" : "AAAA"} query fails: `, attempt)),
    );
  }

  /** The cache can answer for a name although no other external name resolves. */
  async #checkUpstreams(response: DnsAttempt): Promise<Hop[]> {
    const body = this.#isOwn(response) ? await this.queryAgent(response.question.name) : undefined;
    if (body?.forwarded === undefined) return [];
    const { faults, hasWorking } = await traceUpstreams(this.#context, response.question, body);
    return faults.map((fault) => {
      const hop = buildFailedHop("upstream", "a query from this node fails", fault, fault.capture);
      return hasWorking ? asWarning(hop) : hop;
    });
  }

  #isOwn({ server }: DnsAttempt): boolean {
    return this.#own.some((each) => formatEndpoint(each) === formatEndpoint(server));
  }

  #explainSilence(prefix: string, attempt: DnsAttempt): Hop {
    const capture = this.#captures.get(keyOf(attempt));
    const isInside = this.#origin.isContainer && isLoopback(attempt.server.ip) && !isPathFault(capture?.explanation);
    const reason = isInside
      ? this.#explainLoopback(attempt)
      : explainFailure(this.#context, { address: formatIp(attempt.server.ip), capture });
    const outcome = `${this.#describeServer(attempt)} ${describeOutcome(attempt.result, attempt.protocol)}`;
    return buildFailedHop("name", `${prefix}${outcome}`, reason, capture);
  }

  /** The node's server waits for its upstreams as long as the host would, which is longer than a trace waits. */
  async #explainWait(prefix: string, attempt: DnsAttempt): Promise<Hop | undefined> {
    const isDocker = attempt.result === NO_ANSWER && equalIp(attempt.server.ip, DOCKER_RESOLVER.ip);
    if (!(isDocker || this.#isOwn(attempt)) || isPathFault(this.#captures.get(keyOf(attempt))?.explanation))
      return undefined;
    const forwarding = await this.#traceForwarding(attempt);
    if (forwarding === undefined) return undefined;
    const { fault } = forwarding;
    const symptom = `${prefix}${this.#describeServer(attempt)} did not answer in time`;
    if (isDocker) return buildFailedHop("name", symptom, blameDockerUpstreams("waits for", fault));
    return fault && buildFailedHop("name", symptom, fault, fault.capture);
  }

  /** Returns undefined for a name that the node does not forward. `fault` is set only if all upstreams fail. */
  async #traceForwarding({ question }: DnsAttempt): Promise<{ fault: UpstreamFault | undefined } | undefined> {
    const body = await this.queryAgent(question.name);
    if (body?.forwarded === undefined) return undefined;
    const { faults, hasWorking } = await traceUpstreams(this.#context, question, body);
    return { fault: hasWorking ? undefined : faults[0] };
  }

  /** Such a query never leaves the container, so the node's capture shows nothing. */
  #explainLoopback({ result }: DnsAttempt): Reason {
    const state = result === "ECONNREFUSED" ? "no DNS server listens" : "no DNS server answers";
    const [own] = this.#own;
    const server = own === undefined ? "a name server outside the container" : `the name server ${formatIp(own.ip)}`;
    return {
      cause: `the container's resolv.conf selects its own loopback interface, where ${state}`,
      remedy: `repair the container's own DNS server if it has one; otherwise start the container with ${server}`,
    };
  }

  #describeServer({ server, protocol }: DnsAttempt): string {
    const { isContainer, files } = this.#origin;
    const assumed = isContainer && files.resolvConf === undefined ? " (the container has no separate resolv.conf)" : "";
    return `${server.port === 53 ? formatIp(server.ip) : formatEndpoint(server)}${protocol === "tcp" ? " over TCP" : ""}${assumed}`;
  }

  async #explain(name: string, attempts: readonly DnsAttempt[]): Promise<Hop> {
    const symptom = `${this.#origin.name} cannot resolve ${name.replace(/\.$/, "")}`;
    const silent = attempts.find(isSilent);
    const last = attempts.at(-1);
    if (last === undefined) return buildFailedHop("name", symptom, { cause: "the name is not a valid DNS name" });
    if (silent !== undefined) {
      const negative = attempts.findLast(isNegative);
      const earlier = [
        ...(attempts.some(({ result }) => result === "truncated") ? ["the UDP response is truncated, and "] : []),
        ...(negative === undefined ? [] : [`${this.#describeServer(negative)} returned no address, and `]),
      ];
      const prefix = `${symptom}: ${earlier.join("")}`;
      return (await this.#explainWait(prefix, silent)) ?? this.#explainSilence(prefix, silent);
    }
    const failed = attempts.find((attempt) => attempt.rcode !== undefined && !isNegative(attempt));
    const response = failed ?? attempts.findLast(isNegative) ?? last;
    const status = response.rcode === 0 ? "no address" : response.rcode ? formatRcode(response.rcode) : response.result;
    const names = [...new Set(attempts.map(({ question }) => question.name))];
    const searched = names.length > 1 ? ` (queried ${names.join(", ")})` : "";
    const text = `${symptom}: ${this.#describeServer(response)} returned ${status}${searched}`;
    const fault = (await this.#findDiversion(response)) ?? (await this.#explainResponse(name, response));
    return buildFailedHop("name", text, fault, fault?.capture);
  }

  /** Another program can redirect the query, so that the response comes from a different server. */
  async #findDiversion({ server, protocol, question }: DnsAttempt): Promise<UpstreamFault | undefined> {
    const target = { ip: server.ip, servers: [formatIp(server.ip)], isOptional: true };
    const { capture } = await this.#context.capturer.fromSocket(this.#origin, protocol, target, (socket) =>
      queryServer(socket, server, question, REPEATED_QUERY_MS),
    );
    if (isConclusive(capture?.explanation)) return { ...capture.explanation, capture };
    const events =
      capture?.evidence.nodes[0]?.namespaces.find(({ container }) => container === undefined)?.events ?? [];
    for (const event of events) {
      if (event.type !== "rule" || event.target === undefined || isOwnTable(event.table)) continue;
      const rule = `rule \`${event.text}\` in chain ${event.chain} (table ${event.family} ${event.table})`;
      return {
        cause: `on this node, ${rule} sends the query to ${event.target.address}:${event.target.port}`,
        capture,
      };
    }
    return undefined;
  }

  async #explainResponse(name: string, response: DnsAttempt): Promise<UpstreamFault | undefined> {
    const [own] = this.#own;
    if (own === undefined) return undefined;
    if (this.#isOwn(response)) return isNegative(response) ? undefined : this.#explainOwnFailure(response);
    // Newer engines return SERVFAIL where older ones stay silent.
    if (response.rcode === RCODE.SERVFAIL && equalIp(response.server.ip, DOCKER_RESOLVER.ip)) {
      const forwarding = await this.#traceForwarding(response);
      if (forwarding !== undefined) return blameDockerUpstreams("gets no answer from", forwarding.fault);
    }
    const body = await this.queryAgent(name);
    if (body?.zone === undefined || body.records.length === 0) return undefined;
    return {
      cause: `the node's DNS server has this name, but the container's resolv.conf lists another server`,
      remedy: `start the container with the name server ${formatIp(own.ip)}`,
    };
  }

  async #explainOwnFailure({ question }: DnsAttempt): Promise<UpstreamFault | undefined> {
    const body = await this.queryAgent(question.name);
    if (body === undefined) return undefined;
    const { faults, hasWorking } = await traceUpstreams(this.#context, question, body);
    const [first] = faults;
    if (first !== undefined && !hasWorking) return { ...first, cause: faults.map(({ cause }) => cause).join("; ") };
    const errors = (body.forwarded?.upstreams ?? []).flatMap(({ upstream, lastFailure }) =>
      lastFailure === undefined ? [] : `the agent's last error with upstream ${upstream}: ${lastFailure}`,
    );
    const causes = [
      hasWorking ? "an upstream answers the trace's own query" : [],
      errors.length > 0 ? errors : (body.reason ?? []),
    ].flat();
    return causes.length === 0 ? undefined : { cause: causes.join("; ") };
  }
}

function blameDockerUpstreams(verb: string, fault: UpstreamFault | undefined): Reason {
  const cause = `Docker's resolver ${verb} the container's --dns servers, or else those in the host's resolv.conf`;
  return {
    cause: fault === undefined ? cause : `${cause}; ${fault.cause}`,
    remedy: "repair those servers, or replace them and restart the container",
  };
}

function keyOf({ server, protocol }: Pick<DnsAttempt, "server" | "protocol">): string {
  return `${protocol} ${formatEndpoint(server)}`;
}
