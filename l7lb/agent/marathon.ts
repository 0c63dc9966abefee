import type { Config } from "../../agent/config/config.ts";
import { buildMesosTlsOptions, readAuthorization } from "../../inventory/adapters/mesos/create.ts";
import { createHttpClient, isCertificateError } from "../../lib/clients/http.ts";
import { type Clock, systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import type { Files } from "../../lib/storage/files.ts";
import { splitWords } from "../../lib/text/words.ts";
import { Marathon, type MarathonOptions } from "../marathon-lb/marathon.ts";
import { MarathonApi } from "../marathon-lb/marathon-api.ts";
import type { MarathonLogin, StandaloneOptions } from "../marathon-lb/standalone-options.ts";
import { createCredentials, parseCredentialsFile, parseServiceAccount, type Secret } from "./marathon-login.ts";

const MAX_SECRET_BYTES = 64 << 10;
const MAX_CACHE_BYTES = 256 << 20;

/** The suggested fixes name settings for the agent, and options for commands. */
const REMEDIES = {
  settings: {
    login: "set l7_marathon_credentials_file to a file with valid Marathon credentials",
    authorities: "set l7_marathon_ca_file to the certificate of the CA that signed the server's certificate",
  },
  options: {
    login: "pass valid credentials with --auth-credentials, --marathon-auth-credential-file or --dcos-auth-credentials",
    authorities: "pass the certificate of the CA that signed the server's certificate with --marathon-ca-cert",
  },
} as const;

export interface MarathonAccess {
  /** Provides the URLs in `l7_marathon`. */
  readonly config: Config;
  readonly files: Files;
  /** A login from the command line. Its fields override the settings. */
  readonly login?: MarathonLogin | undefined;
}

export interface MarathonDependencies extends Pick<MarathonOptions, "prepareTasks" | "onChange"> {
  readonly clock: Clock;
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
  readonly standalone?: StandaloneOptions | undefined;
}

/**
 * Starts watching Marathon's applications. Returns undefined if `l7_marathon` is empty. Throws a NetError `invalid` if
 * a URL or the login is invalid.
 */
export function startMarathonClient(dependencies: MarathonDependencies): Marathon | undefined {
  const { clock, config, files, log, standalone, prepareTasks, onChange } = dependencies;
  if (parseMarathonUrls(config.l7_marathon).length === 0) return undefined;
  const directory = `${config.state_dir}/l7`;
  return new Marathon({
    api: createMarathonApi({ config, files, login: standalone?.login }),
    log,
    standalone,
    onChange,
    clock,
    random: Math.random,
    ...(prepareTasks && { prepareTasks }),
    saved: () => readCacheFile(config, files),
    save(text) {
      files.makeDirectory(directory, 0o755);
      files.replace(`${directory}/marathon.json`, text, 0o600);
    },
  });
}

function readCacheFile(config: Config, files: Files): Uint8Array | undefined {
  return files.read(`${config.state_dir}/l7/marathon.json`, MAX_CACHE_BYTES);
}

/** Creates a client that starts no background work. Throws a NetError `invalid` if a URL or the login is invalid. */
export function createMarathonApi({ config, files, login }: MarathonAccess): MarathonApi {
  if (login?.serviceAccount !== undefined) parseServiceAccount(login.serviceAccount);
  const remedies = login === undefined ? REMEDIES.settings : REMEDIES.options;
  const caFile = login?.authorities ?? config.l7_marathon_ca_file;
  // The Mesos certificates and token are the defaults, because DC/OS uses them for Marathon too.
  const tls = { ...buildMesosTlsOptions(config), ...(caFile !== "" && { caFile, verify: true }) };
  const http = createHttpClient(tls, {
    tlsFile: remedies.authorities,
    connection: (error) => (isCertificateError(error) ? remedies.authorities : undefined),
  });
  const readSecret = (): Secret => {
    if (login?.basic !== undefined || login?.serviceAccount !== undefined) return login;
    const { l7_marathon_credentials_file: path, mesos_token_file: tokenFile } = config;
    if (path !== "") return readCredentialsFile(files, path);
    return tokenFile === "" ? {} : { header: readAuthorization(files, tokenFile) };
  };
  return new MarathonApi({
    urls: parseMarathonUrls(config.l7_marathon),
    clock: systemClock,
    get: (url, headers, signal) => http({ method: "GET", url, headers, signal }),
    credentials: createCredentials({ readSecret, remedy: remedies.login, http, clock: systemClock }),
  });
}

function readCredentialsFile(files: Files, path: string): Secret {
  const bytes = files.read(path, MAX_SECRET_BYTES);
  if (bytes !== undefined) return parseCredentialsFile(new TextDecoder().decode(bytes));
  const remedy = "create the file, or correct l7_marathon_credentials_file";
  throw new NetError("not-found", { tried: `read ${path}`, reason: "the file does not exist", remedy });
}

/** Throws a NetError `invalid` if a URL is invalid. */
export function parseMarathonUrls(text: string): string[] {
  const urls = splitWords(text);
  if (urls.some((url) => /:[^/]*@/.test(url.replace(/^https?:\/\//, "")))) {
    // Reject passwords, because logged error messages include the request URL.
    throw new NetError("invalid", {
      tried: "use the setting l7_marathon",
      reason: "a URL contains a password, which would appear in logs",
      remedy: "write USER:PASSWORD to a file instead, and set l7_marathon_credentials_file to that file",
    });
  }
  const bad = urls.find((url) => !/^https?:\/\//.test(url) || URL.parse(url) === null);
  if (bad === undefined) return urls;
  throw new NetError("invalid", {
    tried: "use the setting l7_marathon",
    reason: `${JSON.stringify(bad)} is not an HTTP or HTTPS URL`,
    remedy: "use a URL such as http://marathon.mesos:8080",
  });
}
