import type { MesosDnsConfig } from "../../dns/mesos/config.ts";
import { type HostPort, type MesosState, readState } from "../../dns/mesos/state.ts";
import { ask, type Caller, networkHttp, readBody, refusalOf } from "../../facts/sources/mesos-http.ts";
import { redirectTarget } from "../../facts/sources/mesos-leader.ts";
import { basicLogin } from "../../facts/sources/mesos-login.ts";
import { formatEndpoint } from "../../gossip/endpoint.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { parseLargeJson } from "../../lib/large-json.ts";

/** Bytes of a state at most. */
const STATE_BYTES = 512 * 1024 * 1024;

/** Masters that don't lead send on to the one that does. */
const REDIRECTS = 3;

export interface FetchOptions {
  readonly config: MesosDnsConfig;
  /** Masters in the order in which to ask them. */
  readonly masters: readonly HostPort[];
  /** Default: who asks as the configuration says. */
  readonly caller?: Caller | undefined;
  /** Told of each entry of the state that can't be used. */
  readonly onSkipped: (what: string) => void;
}

/** Asks the masters in their order until one answers, then the leader that it names, when that is another. Throws a
 *  NetError `unavailable` that says what each of them said. */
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
  const remedy = "names stay as they were; it is tried again";
  throw new NetError("unavailable", { tried: "read the state of the Mesos masters", said: said.join("; "), remedy });
}

async function stateOf({ host, port }: HostPort, options: FetchOptions): Promise<MesosState> {
  const { config, onSkipped, caller = callerOf(config) } = options;
  const scheme = config.MesosHTTPSOn ? "https" : "http";
  let url = `${scheme}://${formatEndpoint(host, port)}/master/state`;
  const timeoutMs = config.StateTimeoutSeconds * 1000;
  const signal = AbortSignal.timeout(timeoutMs);
  for (let redirects = 0; ; redirects++) {
    const answer = await ask(caller, { method: "GET", url, signal, timeoutMs });
    if (answer.status === 200) {
      return await readState(await parseLargeJson(await readBody(answer, url, STATE_BYTES)), onSkipped);
    }
    const target = redirects < REDIRECTS ? redirectTarget(url, answer.status, answer.header("location")) : undefined;
    if (target === undefined) throw await refusalOf(answer, url);
    url = target;
  }
}

/** Who asks with the login and the certificates of a configuration of Mesos-DNS. Without a file of authorities the
 *  master's certificate isn't checked, as in Mesos-DNS. */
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

/** Who asks for an agent that is a Mesos-DNS: as its sources of tasks do, unless the file that it was given has a login
 *  or authorities of its own. */
export function agentCaller(config: MesosDnsConfig, own: Caller): Caller {
  const stated = callerOf(config);
  return {
    ...(config.CACertFile === "" ? own : stated),
    ...(own.authorization && { authorization: own.authorization }),
    ...(stated.authorization && { authorization: stated.authorization }),
  };
}
