import { X509Certificate } from "node:crypto";
import { connect } from "node:tls";
import { queryAgent, queryAgentPages } from "../../agent/cli/api-option.ts";
import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import type { TaskPage } from "../../agent/http/tasks.ts";
import { labelPoolName } from "../../l7lb/agent/settings.ts";
import type { PoolEntry } from "../../l7lb/api/l7.ts";
import { queryCertificates } from "../../l7lb/cli/certificate-progress.ts";
import type { PoolProblem } from "../../l7lb/report.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError, tryOr } from "../../lib/error.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import { assessHostname, type HostnameState, indexObservation, listRequests, type Request } from "./hostnames.ts";
import { probeBackends } from "./probe.ts";

const POLL_INTERVAL = { fixedMs: 500 };
const HANDSHAKE_TIMEOUT_MS = 2000;

export interface Outcome {
  readonly hostnames: readonly HostnameState[];
  /** The label and port problems that no hostname's state explains. */
  readonly problems: readonly PoolProblem[];
}

interface Self {
  readonly id: string;
  /** True if the host's firewall blocks the HTTPS port. */
  readonly isHttpsClosed: boolean;
}

/** The results that a later poll need not repeat. */
interface Verified {
  /** The hostnames whose TLS handshake has succeeded. Undefined if no handshake can be tried. */
  readonly hostnames: Set<string> | undefined;
  /** The backends that have accepted a connection. */
  readonly backends: Set<string>;
}

export async function queryRequests(app: App, config: Config): Promise<Request[]> {
  return listRequests(await queryAgentPages(app, {}, "/v1/tasks", {}, (page: TaskPage) => page.tasks), config);
}

/** Prints the progress until each hostname is served or has failed. Throws a NetError if HAProxy does not start. */
export async function waitForHostnames(app: App, config: Config, self: Self, timeoutMs: number): Promise<Outcome> {
  const printed = new Set<string>();
  // HAProxy may expect a PROXY header from the loopback address, and a firewall may block the handshake too.
  const canShakeHands = config.l7_proxy_protocol !== "on" && !self.isHttpsClosed;
  const verified: Verified = { hostnames: canShakeHands ? new Set() : undefined, backends: new Set() };
  let outcome: Outcome | string = "";
  const poll = async (): Promise<boolean> => {
    outcome = await observe(app, config, self.id, verified);
    const reasons =
      typeof outcome === "string"
        ? [outcome]
        : outcome.hostnames.flatMap((each) => (each.state === "pending" ? `${each.hostname}: ${each.problem}` : []));
    const [next] = reasons;
    if (next !== undefined && !printed.has(next)) app.out.note(`waiting: ${next}`);
    printed.add(next ?? "");
    return next === undefined;
  };
  await pollUntil(systemClock, timeoutMs, poll, POLL_INTERVAL);
  if (typeof outcome !== "string") return outcome;
  const remedy = "run `dcos-net status` for the cause, or undo the change with `dcos-net publish --off`";
  throw new NetError("timeout", { tried: "start the load balancer", reason: outcome, remedy });
}

/** Returns the reason if HAProxy does not run yet. */
async function observe(app: App, config: Config, self: string, verified: Verified): Promise<Outcome | string> {
  const pools = (await queryAgent(app, {}, "/v1/l7")) as readonly PoolEntry[];
  const pool = pools.find(({ name }) => name === labelPoolName(config));
  const blockedPorts = pool?.blockedPorts ?? [];
  const unexplained = blockedPorts.filter(
    (port) => !pool?.problems.some(({ problem }) => problem.includes(`port ${port} `)),
  );
  if (pool === undefined || pool.failure !== undefined || unexplained.length > 0)
    return pool?.failure ?? "HAProxy has not started yet";
  const { certificates: all } = await queryCertificates(app, {});
  const certificates = all.filter(({ nodes }) => nodes.some(({ id }) => id === self));
  const blocked = [config.l7_http_port, config.l7_https_port].find((port) => blockedPorts.includes(port));
  const hostnames: HostnameState[] = [];
  const requests = await queryRequests(app, config);
  const backends = await probeBackends(pool.backends, requests, verified.backends);
  const observation = indexObservation({ ...pool, backends }, certificates);
  for (const request of requests) {
    const found = assessHostname(request, observation, config);
    if (blocked !== undefined) hostnames.push({ ...found, state: "failed", problem: `port ${blocked} is not open` });
    else if (found.state !== "serving" || (await isLoaded(request.hostname, config, verified.hostnames)))
      hostnames.push(found);
    else hostnames.push({ ...found, state: "pending", problem: "HAProxy has not loaded the certificate yet" });
  }
  const shown = [...new Set(hostnames.flatMap(({ problem }) => problem ?? []))];
  const isShown = ({ problem }: PoolProblem): boolean => shown.some((each) => each.endsWith(problem));
  // A note on a hostname label names the port that the label has selected, or corrects its spelling.
  const isRelevant = ({ isNote, at = "", remedy }: PoolProblem): boolean =>
    isNote !== true || [at, remedy].some((text) => text.includes("_VHOST"));
  return { hostnames, problems: pool.problems.filter((each) => isRelevant(each) && !isShown(each)) };
}

/** The agent reports a certificate as valid just before HAProxy has it, and a request may follow at once. */
async function isLoaded(hostname: string, config: Config, verified: Verified["hostnames"]): Promise<boolean> {
  if (verified === undefined || verified.has(hostname)) return true;
  const servername = hostname.replace(/^\*/, "any");
  const { promise, resolve } = Promise.withResolvers<boolean>();
  // Only the certificate's names matter here. The host need not trust the CA.
  const socket = connect({ host: "127.0.0.1", port: config.l7_https_port, servername, rejectUnauthorized: false });
  const timer = setTimeout(() => resolve(false), HANDSHAKE_TIMEOUT_MS);
  socket.on("error", () => resolve(false));
  socket.once("secureConnect", () =>
    resolve(
      tryOr(() => new X509Certificate(socket.getPeerCertificate().raw).checkHost(servername) !== undefined, false),
    ),
  );
  if (await promise) verified.add(hostname);
  clearTimeout(timer);
  socket.destroy();
  return verified.has(hostname);
}
