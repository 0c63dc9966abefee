import { describeRefusal } from "../../agent/contracts/refusals.ts";
import { subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule, RuleMatch } from "../../agent/health/rule.ts";
import { RESOLVER_PORT } from "../../dns/resolv-conf.ts";
import { formatList } from "../../lib/log.ts";
import { formatHostPort } from "../../lib/net/endpoint.ts";
import type { FailingPath } from "../traffic/failures.ts";

/** A failing path with the names of its ends. */
export interface ClientFailure extends FailingPath {
  /** `container` runs on this node, `host` is this node itself, and `remote` is a container on another node. */
  readonly origin: "container" | "host" | "remote" | "visitors";
  /** The services that hold the addresses, if known. */
  readonly clientName?: string | undefined;
  readonly serverName?: string | undefined;
  readonly vip?: string | undefined;
  /** The ID of the server's node. */
  readonly node?: string | undefined;
}

interface WorstPaths {
  /** The worst paths first. */
  readonly worst: readonly ClientFailure[];
  readonly total: number;
}

export interface ClientObservations {
  readonly clientFailures?: WorstPaths | undefined;
  /** The paths that a network policy refuses, which are not in `clientFailures`. */
  readonly clientRefusals?: WorstPaths | undefined;
}

export const MAX_CLIENT_NOTICES = 5;
const MAX_BACKENDS = 3;
/** The findings that report a cause on this node, on the path to the server's node, or in the server. */
const CAUSES = [
  ...["overlay-failing", "link-dead", "cut-off", "dropped", "dns-dropped", "conntrack-full", "vips-failing"],
  ...["node-missing", "detour", "tunnel-silent", "encryption-unavailable", "encryption-blocked"],
  ...["not-listening", "accept-queue-full"],
];

/** Reports what the counters measure. `trace` finds the cause, which may be a firewall's deliberate block. */
export const CLIENT_RULES: readonly DiagnosisRule<ClientObservations>[] = [
  {
    kind: "client-fails",
    severity: "notice",
    area: "application",
    find: ({ clientFailures }) => describePaths(clientFailures, "fail"),
  },
  {
    kind: "policy-refuses",
    severity: "notice",
    area: "application",
    find: ({ clientRefusals }) => describePaths(clientRefusals, "are refused"),
  },
];

function* describePaths(paths: WorstPaths | undefined, verb: string): Generator<RuleMatch> {
  const { worst = [], total = 0 } = paths ?? {};
  for (const [index, failure] of worst.entries()) {
    const found = describeFailure(failure);
    const others = index === worst.length - 1 ? total - worst.length : 0;
    yield others === 0 ? found : { ...found, cause: `${found.cause}; ${others} more paths ${verb} on this node` };
  }
}

function describeFailure(failure: ClientFailure): RuleMatch {
  const { protocol, destination, port, client, origin, vip, serverName, since, node, backends } = failure;
  const endpoint = `${formatHostPort(destination, port)}${protocol === "udp" ? "/udp" : ""}`;
  const server = vip ?? serverName;
  const from = origin === "container" || origin === "remote" ? `--from ${client} ` : "";
  const place = origin === "remote" ? " on the client's node" : "";
  // The shell would expand the brackets of an IPv6 address.
  const argument = destination.includes(":") ? `'${endpoint}'` : endpoint;
  const common = {
    object: `traffic from ${nameClient(failure)} to ${endpoint}${server === undefined ? "" : ` (${server})`}`,
    since,
    subjects: vip === undefined ? [] : subjectsOf("vip", vip),
  };
  if (failure.refusal !== undefined) return { ...common, ...describeRefusal(failure.refusal) };
  return {
    ...common,
    cause: describeCounts(failure),
    remedy: `unless this traffic is meant to fail, find the cause${place}: \`dcos-net trace ${from}${argument}\``,
    isSymptom: true,
    scope: node ?? destination,
    otherScopes: [destination, ...backends],
    explainedBy: CAUSES,
  };
}

function nameClient({ origin, client, clientName }: ClientFailure): string {
  if (origin === "visitors") return "outside visitors";
  if (origin === "host") return "this node";
  return clientName === undefined ? client : `${clientName} (${client})`;
}

function describeCounts({ protocol, port, destination, client, attempts, resets, backends, origin }: ClientFailure) {
  const isDns = protocol === "udp" && port === RESOLVER_PORT;
  const noun = isDns ? "DNS queries" : protocol === "udp" ? "datagrams" : "connections";
  const ends = `from ${origin === "visitors" ? "outside" : client} to ${formatHostPort(destination, port)}`;
  if (attempts === 0) return `this node's kernel keeps dropping packets of the ${noun} ${ends}`;
  const via = backends.length === 0 ? "" : ` that led to ${formatList(backends, MAX_BACKENDS)}`;
  const outcome = resets === 0 ? "got no answer" : resets >= attempts ? "were refused" : `failed (${resets} refused)`;
  return `${attempts} of ${attempts} ${noun}${via} ${outcome}`;
}
