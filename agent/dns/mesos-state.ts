import type { MesosDnsConfig } from "../../dns/mesos/config.ts";
import { type HostPort, type MesosState, readState } from "../../dns/mesos/state.ts";
import { type Caller, networkHttp, readBody, readHttpError, sendRequest } from "../../facts/sources/mesos-http.ts";
import { redirectTarget } from "../../facts/sources/mesos-leader.ts";
import { basicLogin } from "../../facts/sources/mesos-login.ts";
import { formatEndpoint } from "../../gossip/endpoint.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { parseLargeJson } from "../../lib/large-json.ts";

/** Maximum size of a state response. */
const STATE_BYTES = 512 * 1024 * 1024;

/** Maximum number of redirects. Standby masters redirect to the leader. */
const REDIRECTS = 3;

export interface FetchOptions {
  readonly config: MesosDnsConfig;
  /** Masters in query order. */
  readonly masters: readonly HostPort[];
  /** HTTP client for the masters. By default, it is built from the configuration. */
  readonly caller?: Caller | undefined;
  /** Called for each invalid entry in the state. */
  readonly onSkipped: (what: string) => void;
}

/**
 * Tries each master in order. If the response names a different leader, fetches the state from that leader. Throws a
 * NetError `unavailable` that lists each master's error.
 */
export async function fetchState(options: FetchOptions): Promise<MesosState> {
  const said: string[] = [];
  for (const master of options.masters) {
    try {
      const state = await stateOf(master, options);
      if (state.leader.host === master.host) return state;
      return await stateOf({ host: state.leader.host, port: master.port }, options);
    } catch (error) {
      said.push(`${master.host}:${master.port}: ${messageOf(error)}`);
    }
  }
  const remedy = "check the masters; existing records are served until a retry succeeds";
  throw new NetError("unavailable", { tried: "read the state of the Mesos masters", said: said.join("; "), remedy });
}

async function stateOf({ host, port }: HostPort, options: FetchOptions): Promise<MesosState> {
  const { config, onSkipped, caller = callerOf(config) } = options;
  const scheme = config.MesosHTTPSOn ? "https" : "http";
  let url = `${scheme}://${formatEndpoint(host, port)}/master/state`;
  const timeoutMs = config.StateTimeoutSeconds * 1000;
  const signal = AbortSignal.timeout(timeoutMs);
  for (let redirects = 0; ; redirects++) {
    const answer = await sendRequest(caller, { method: "GET", url, signal, timeoutMs });
    if (answer.status === 200) {
      return await readState(await parseLargeJson(await readBody(answer, url, STATE_BYTES)), onSkipped);
    }
    const target = redirects < REDIRECTS ? redirectTarget(url, answer.status, answer.header("location")) : undefined;
    if (target === undefined) throw await readHttpError(answer, url);
    url = target;
  }
}

/**
 * Builds an HTTP client from the configured credentials and certificates. As in Mesos-DNS, the master's certificate is
 * verified only if a CA file is set.
 */
function callerOf({ MesosAuthentication, MesosCredentials, CACertFile, CertFile, KeyFile }: MesosDnsConfig): Caller {
  const login = basicLogin(MesosCredentials.Principal, MesosCredentials.Secret);
  return {
    http: networkHttp({
      ...(CACertFile !== "" && { caFile: CACertFile }),
      ...(CertFile !== "" && { certFile: CertFile }),
      ...(KeyFile !== "" && { keyFile: KeyFile }),
      verify: CACertFile !== "",
    }),
    clock: systemClock,
    userAgent: "Mesos-DNS",
    ...(MesosAuthentication === "basic" && { authorization: () => login }),
  };
}

/**
 * Returns the HTTP client for embedded Mesos-DNS. Credentials or a CA file in the Mesos-DNS configuration override the
 * task sources' settings in `own`.
 */
export function agentCaller(config: MesosDnsConfig, own: Caller): Caller {
  const stated = callerOf(config);
  return {
    ...(config.CACertFile === "" ? own : stated),
    ...(own.authorization && { authorization: own.authorization }),
    ...(stated.authorization && { authorization: stated.authorization }),
  };
}
