import type { QueryBody, ZonesBody } from "../../api/dns.ts";
import type { CaptureResult } from "../../diagnosis/evidence/model.ts";
import { formatRcode } from "../../dns/codes.ts";
import { type Endpoint, formatEndpoint, tryParseUpstream } from "../../dns/endpoint.ts";
import { ClientSocket, NO_ANSWER } from "../../kernel/client-socket.ts";
import { type Family, formatIp, type Ip } from "../../lib/address.ts";
import { readText } from "../../lib/text-file.ts";
import type { TraceContext } from "./context.ts";
import { type DnsResult, queryServer } from "./dns-query.ts";
import type { Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";
import { buildFailedHop, describeOutcome, explainFailure, type Reason } from "./reasons.ts";
import {
  type DnsAttempt,
  isNegative,
  lookUp,
  parseResolverConfig,
  type ResolverConfig,
  type SendQuery,
} from "./resolver.ts";

const QUERY_MS = 2000;
/** Long enough for a forwarder to give up on its upstreams and report that. */
const REPEATED_QUERY_MS = 4000;

export interface Resolution {
  readonly hop: Hop;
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
  /** The capture of the first query that got no response. */
  #captured: { readonly capture: CaptureResult | undefined } | undefined;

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
    const last = attempts.at(-1);
    const isAnswered = addresses.length > 0 || attempts.some(({ rcode }) => rcode !== undefined);
    if (addresses.length === 0) return { hop: await this.#explain(name, attempts), addresses, isAnswered };
    const silent = new Set(attempts.filter(isSilent).map(({ server }) => formatEndpoint(server)));
    const source = last === undefined ? "in the hosts file" : `using ${this.#describeServer(last)}`;
    const text = [
      `${last?.question.name ?? name} resolves to ${addresses.map(formatIp).join(", ")} ${source}`,
      ...(silent.size > 0 ? [`lookups are delayed, because ${[...silent].join(" and ")} did not respond`] : []),
    ].join("; ");
    return { hop: { hop: "name", ok: true, text }, addresses, isAnswered };
  }

  /** Repeats the first unanswered query in a capture. That is also the retry that a resolver would make. */
  readonly #send: SendQuery = async (server, protocol, question) => {
    const socket = this.#origin.kernel.enter(() => ClientSocket.open(protocol, server.ip.family));
    const first = await queryServer(socket, server, question, QUERY_MS).finally(() => socket.close());
    if (!isSilent(first) || this.#captured !== undefined) return first;
    const { outcome, capture } = await this.#context.capturer.fromSocket(this.#origin, protocol, server, (again) =>
      queryServer(again, server, question, REPEATED_QUERY_MS),
    );
    if (isSilent(outcome)) this.#captured = { capture };
    return outcome;
  };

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
    if (silent !== undefined && !attempts.some(isNegative)) {
      const capture = this.#captured?.capture;
      const reason = explainFailure(this.#context, { address: formatIp(silent.server.ip), capture });
      const truncated = attempts.some(({ result }) => result === "truncated")
        ? "the UDP response is truncated, and "
        : "";
      const outcome = `${truncated}${this.#describeServer(silent)} ${describeOutcome(silent.result)}`;
      return buildFailedHop("name", `${symptom}: ${outcome}`, reason, capture);
    }
    const failed = attempts.find((attempt) => attempt.rcode !== undefined && !isNegative(attempt));
    const response = failed ?? attempts.findLast(isNegative) ?? last;
    const status = response.rcode === 0 ? "no address" : response.rcode ? formatRcode(response.rcode) : response.result;
    const names = [...new Set(attempts.map(({ question }) => question.name))];
    const searched = names.length > 1 ? ` (queried ${names.join(", ")})` : "";
    const text = `${symptom}: ${this.#describeServer(response)} returned ${status}${searched}`;
    return buildFailedHop("name", text, await this.#explainResponse(name, response));
  }

  async #explainResponse(name: string, response: DnsAttempt): Promise<Reason | undefined> {
    const [own] = this.#own;
    if (own === undefined) return undefined;
    if (this.#own.some((each) => formatEndpoint(each) === formatEndpoint(response.server))) {
      if (isNegative(response)) return undefined;
      const { reason, forwarded } = (await this.queryAgent(response.question.name)) ?? {};
      const failures = (forwarded?.upstreams ?? []).flatMap(({ upstream, lastFailure }) =>
        lastFailure === undefined ? [] : `last error of upstream ${upstream}: ${lastFailure}`,
      );
      const remedy = "repair the upstream resolver, or select another one with the setting dns_upstreams";
      return failures.length > 0 ? { cause: failures.join("; "), remedy } : reason ? { cause: reason } : undefined;
    }
    const body = await this.queryAgent(name);
    if (body?.zone === undefined || body.records.length === 0) return undefined;
    return {
      cause: `the node's DNS server has this name, but the container's resolv.conf lists another server`,
      remedy: `start the container with the name server ${formatIp(own.ip)}`,
    };
  }
}

/** Returns true if the query or its response was lost or rejected on the way. */
function isSilent({ result }: DnsResult): boolean {
  return result === NO_ANSWER || /^E[A-Z]+$/.test(result);
}

/** Returns the address families that the origin can use, with IPv4 first. */
export function listFamilies({ kernel, isContainer }: TraceOrigin): Family[] {
  const addresses = isContainer ? kernel.addresses().filter(({ scope }) => scope === "global") : [];
  const families = ([4, 6] as const).filter((family) => addresses.some(({ address }) => address.ip.family === family));
  return families.length > 0 ? families : [4, 6];
}
