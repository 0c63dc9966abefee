import { lookup, lookupService } from "node:dns/promises";
import type { TlsOptions } from "../../../lib/clients/http.ts";
import type { Clock } from "../../../lib/clock.ts";
import { ALL_MASTERS, DEFAULT_MESOS_MASTER_PORT } from "../../../lib/dcos/names.ts";
import { NetError } from "../../../lib/error.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { splitWords } from "../../../lib/text/words.ts";
import { VERSION } from "../../../lib/version.ts";
import type { SourceOptions } from "../../local/sources.ts";
import type { TaskSettings } from "../settings.ts";
import type { Source } from "../source.ts";
import { StandbySource } from "../standby.ts";
import type { Resolve } from "./hostname.ts";
import { type Caller, createMesosClient } from "./http.ts";
import { createRedirectLeaderFinder, type LeaderFinder } from "./leader.ts";
import { toAuthorizationHeader } from "./login.ts";
import { parseZooKeeperUrl } from "./zookeeper-url.ts";

const loadAgent = () => require("./agent.ts") as typeof import("./agent.ts");
const loadMaster = () => require("./master.ts") as typeof import("./master.ts");
const loadZooKeeper = () => require("./zookeeper.ts") as typeof import("./zookeeper.ts");

/** Maximum token file size in bytes. A DC/OS service token takes about 1,000 bytes. */
const TOKEN_LIMIT = 16 << 10;

/** Returns a source for the local Mesos agent's tasks, if `mesos_agent` is set. */
export function createMesosAgentSource(options: SourceOptions): Source | undefined {
  const { config, agent, files, clock, random, hasMasterStream } = options;
  if (config.mesos_agent === "") return undefined;
  const [nodeAddress] = agent.addresses;
  const { MesosAgentSource } = loadAgent();
  return new MesosAgentSource({
    caller: createMesosCaller(config, files, clock),
    base: parseOrigin("mesos_agent", config.mesos_agent),
    ...(nodeAddress === undefined ? {} : { nodeAddress }),
    resolve,
    random,
    hasMasterStream,
  });
}

/**
 * Returns a source for all tasks known to the leading Mesos master, if `mesos_master` is set. Other migrated hosts keep
 * this source on standby, because it is the only source for the tasks on unmigrated hosts.
 */
export function createMesosMasterSource(options: SourceOptions): Source | undefined {
  const { config, files, clock, random, dcosMasters, needsStandby: isNeeded } = options;
  const create = (): Source => {
    const caller = createMesosCaller(config, files, clock);
    const { MesosMasterSource } = loadMaster();
    return new MesosMasterSource({ caller, leader: createLeaderFinder(config, caller, dcosMasters), resolve, random });
  };
  if (config.mesos_master !== "") return create();
  return isNeeded && new StandbySource({ name: "mesos-master", create, isNeeded, clock });
}

/** Throws a NetError `invalid` if a Mesos URL is malformed. Opens no connection. */
export function checkMesosUrls({ mesos_agent: agent, mesos_master: masters }: TaskSettings): void {
  if (agent !== "") parseOrigin("mesos_agent", agent);
  if (masters.startsWith("zk://")) parseZooKeeperUrl(masters);
  else for (const base of splitWords(masters)) parseOrigin("mesos_master", base);
}

/**
 * Returns the base URLs of the Mesos masters. In `mesos_master`, the DC/OS name for all masters is replaced with each
 * address in `dcosMasters`, so that Mesos is reachable without DNS. If the setting has no URLs, the DC/OS masters are
 * used with the default port.
 */
export function listMesosMasterUrls(
  config: Pick<TaskSettings, "mesos_master" | "mesos_scheme">,
  dcosMasters: readonly string[],
): string[] {
  const hasUrls = config.mesos_master !== "" && !config.mesos_master.startsWith("zk://");
  const allMasters = `${config.mesos_scheme}://${ALL_MASTERS}:${DEFAULT_MESOS_MASTER_PORT}`;
  return splitWords(hasUrls ? config.mesos_master : allMasters).flatMap((text) => {
    const origin = parseOrigin("mesos_master", text);
    if (new URL(origin).hostname !== ALL_MASTERS || dcosMasters.length === 0) return origin;
    return dcosMasters.map((address) => origin.replace(ALL_MASTERS, address));
  });
}

function createLeaderFinder(
  config: TaskSettings,
  caller: Caller,
  dcosMasters: SourceOptions["dcosMasters"],
): LeaderFinder {
  const { mesos_master: masterUrls, mesos_scheme: scheme } = config;
  if (masterUrls.startsWith("zk://")) {
    const url = parseZooKeeperUrl(masterUrls);
    return loadZooKeeper().createZooKeeperLeaderFinder({ url, scheme, clock: caller.clock });
  }
  checkMesosUrls(config);
  return createRedirectLeaderFinder(() => listMesosMasterUrls(config, dcosMasters?.() ?? []), caller);
}

/** Returns a URL's origin. Throws a NetError `invalid` that names the setting. */
function parseOrigin(setting: string, text: string): string {
  const url = URL.parse(text);
  if (url !== null && (url.protocol === "http:" || url.protocol === "https:")) return url.origin;
  throw new NetError("invalid", {
    tried: `use the setting ${setting}`,
    reason: `${JSON.stringify(text.slice(0, 100))} is not an HTTP or HTTPS URL`,
    remedy: `use a URL such as ${setting === "mesos_agent" ? "http://10.0.0.5:5051" : "http://10.0.0.1:5050"}`,
  });
}

/** Creates a Mesos HTTP client with the configured credentials and certificates. */
export function createMesosCaller(config: TaskSettings, files: Files, clock: Clock): Caller {
  const { mesos_token_file: tokenFile } = config;
  return {
    http: createMesosClient(buildMesosTlsOptions(config)),
    clock,
    userAgent: `dcos-net/${VERSION}`,
    ...(tokenFile !== "" && { authorization: () => readAuthorization(files, tokenFile) }),
  };
}

export function buildMesosTlsOptions(config: TaskSettings): TlsOptions {
  const { mesos_ca_file: caFile, mesos_cert_file: certFile, mesos_key_file: keyFile } = config;
  return {
    ...(caFile !== "" && { caFile }),
    ...(certFile !== "" && { certFile }),
    ...(keyFile !== "" && { keyFile }),
    verify: config.mesos_verify === "yes",
    namesOf: reverseLookup,
  };
}

/** Returns the Authorization header value. The file is read for each request, because tokens are rotated. */
export function readAuthorization(files: Files, path: string): string | undefined {
  const bytes = files.read(path, TOKEN_LIMIT);
  return bytes === undefined ? undefined : toAuthorizationHeader(new TextDecoder().decode(bytes));
}

async function reverseLookup(address: string): Promise<readonly string[]> {
  try {
    const { hostname } = await lookupService(address, 0);
    return hostname === address ? [] : [hostname];
  } catch {
    // Without a reverse DNS name, the certificate must match the IP address.
    return [];
  }
}

const resolve: Resolve = async (hostname) => {
  const found = await lookup(hostname, { all: true });
  return found.map(({ address }) => address);
};
