import { formatEndpoint } from "../../gossip/endpoint.ts";
import {
  type Caller,
  createMesosClient,
  readBody,
  readHttpError,
  sendRequest,
} from "../../inventory/adapters/mesos/http.ts";
import { redirectTarget } from "../../inventory/adapters/mesos/leader.ts";
import { formatBasicAuth } from "../../inventory/adapters/mesos/login.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { parseLargeJson } from "../../lib/formats/large-json.ts";
import type { MesosDnsConfig } from "../mesos/config.ts";
import { type HostPort, type MasterState, readState } from "../mesos/state.ts";

/** Maximum size of a state response. */
const MAX_STATE_BYTES = 512 * 1024 * 1024;

/** Maximum number of redirects. Standby masters redirect to the leader. */
const MAX_REDIRECTS = 3;

export interface FetchOptions {
  readonly config: MesosDnsConfig;
  /** Masters in query order. */
  readonly masters: readonly HostPort[];
  /** HTTP client for the masters. By default, it is built from the configuration. */
  readonly caller?: Caller | undefined;
  readonly signal?: AbortSignal;
  /** Called for each invalid entry in the state. */
  readonly onSkipped: (what: string) => void;
}

/**
 * Fetches the Mesos state, trying each master in order. If a master's response names another master as the leader,
 * fetches the state from that leader. If all masters fail, throws a NetError `unavailable` that lists their errors.
 */
export async function fetchState(options: FetchOptions): Promise<MasterState> {
  const errors: string[] = [];
  for (const master of options.masters) {
    try {
      const state = await fetchMasterState(master, options);
      if (state.leader.host === master.host) return state;
      return await fetchMasterState({ host: state.leader.host, port: master.port }, options);
    } catch (error) {
      errors.push(`${master.host}:${master.port}: ${messageOf(error)}`);
    }
  }
  const remedy = "the records are not updated until a master responds";
  throw new NetError("unavailable", {
    tried: "read the state of the Mesos masters",
    reason: errors.join("; "),
    remedy,
  });
}

async function fetchMasterState({ host, port }: HostPort, options: FetchOptions): Promise<MasterState> {
  const { config, onSkipped, caller = createCaller(config) } = options;
  const scheme = config.MesosHTTPSOn ? "https" : "http";
  let url = `${scheme}://${formatEndpoint(host, port)}/master/state`;
  const timeoutMs = config.StateTimeoutSeconds * 1000;
  const signal = AbortSignal.any([AbortSignal.timeout(timeoutMs), ...(options.signal ? [options.signal] : [])]);
  for (let redirects = 0; ; redirects++) {
    const response = await sendRequest(caller, { method: "GET", url, signal, timeoutMs });
    if (response.status === 200) {
      return await readState(await parseLargeJson(await readBody(response, url, MAX_STATE_BYTES)), onSkipped);
    }
    const target =
      redirects < MAX_REDIRECTS ? redirectTarget(url, response.status, response.header("location")) : undefined;
    if (target === undefined) throw await readHttpError(response, url);
    url = target;
  }
}

/**
 * Builds an HTTP client from the configured credentials and certificates. As in Mesos-DNS, the master's certificate is
 * verified only if a CA file is set.
 */
function createCaller({
  MesosAuthentication,
  MesosCredentials,
  CACertFile,
  CertFile,
  KeyFile,
}: MesosDnsConfig): Caller {
  const login = formatBasicAuth(MesosCredentials.Principal, MesosCredentials.Secret);
  return {
    http: createMesosClient({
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
 * Returns the HTTP client for embedded Mesos-DNS. `own` is the client that the agent's Mesos task sources use. If the
 * Mesos-DNS configuration has credentials or a CA file, they override the corresponding settings of that client.
 */
export function createEmbeddedCaller(config: MesosDnsConfig, own: Caller): Caller {
  const configured = createCaller(config);
  return {
    ...(config.CACertFile === "" ? own : configured),
    ...(own.authorization && { authorization: own.authorization }),
    ...(configured.authorization && { authorization: configured.authorization }),
  };
}
