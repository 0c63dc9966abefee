import type { ClusterSource } from "../../cluster/source.ts";
import type { Config } from "../../host/config.ts";
import { AcmeClient, type AcmeOptions, newAccountKey } from "../../l7lb/acme/client.ts";
import { AcmeManager } from "../../l7lb/acme/manager.ts";
import { isCertificate, parsePemBlocks } from "../../l7lb/tls/pem.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { readWhole } from "../../lib/stream.ts";
import { VERSION } from "../../lib/version.ts";
import { fetchCertificate, serveCertificates } from "./certificate-transfer.ts";

/** Aliases for well-known ACME directory URLs. */
const DIRECTORIES: Readonly<Record<string, string>> = {
  letsencrypt: "https://acme-v02.api.letsencrypt.org/directory",
  staging: "https://acme-staging-v02.api.letsencrypt.org/directory",
};
const REQUEST_TIMEOUT_MS = 30_000;
const PROBE_TIMEOUT_MS = 2000;
const HOSTNAME_PATTERN = /^[a-z0-9_-]{1,63}(?:\.[a-z0-9_-]{1,63})+$/;

export interface AcmeDependencies {
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
  readonly source: ClusterSource;
  /** Returns true if an operator-supplied certificate covers the hostname. */
  readonly isCovered: (name: string) => boolean;
}

/** Obtains ACME certificates and shares them with the other load balancers. */
export class RunningAcme {
  /** The directory of issued certificates. They have the same file format as operator-supplied certificates. */
  readonly directory: string;
  readonly #dependencies: AcmeDependencies;
  readonly #manager: AcmeManager;
  readonly #stopServing: () => void;

  /** Throws a NetError `invalid` if a setting is invalid. */
  constructor(dependencies: AcmeDependencies) {
    const { config, files, log, source } = dependencies;
    this.#dependencies = dependencies;
    const directory = resolveDirectoryUrl(config.l7_acme);
    const server = new URL(directory).host;
    const serverDir = `${config.state_dir}/l7/acme/${server.replace(/[^\w.-]/g, "_")}`;
    this.directory = `${serverDir}/certificates`;
    files.makeDirectory(this.directory, 0o700);
    const store = {
      read: (name: string) => readTextIfExists(files, `${this.directory}/${name}.pem`),
      write: (name: string, pem: string) => files.replace(`${this.directory}/${name}.pem`, pem, 0o600),
    };
    let client: AcmeClient | undefined;
    this.#manager = new AcmeManager({
      self: source.self.id,
      server,
      store,
      log,
      clock: systemClock,
      random: Math.random,
      view: source.facts.view,
      publisher: source.facts.publisher,
      obtain: (name, publish) => {
        client ??= new AcmeClient({
          directory,
          email: config.l7_acme_email,
          clock: systemClock,
          accountKey: loadAccountKey(files, `${serverDir}/account.pem`),
          sendRequest: createTransport(files, config.l7_acme_authorities),
        });
        return client.obtain(name, publish);
      },
      fetch: (node, name) => fetchCertificate(source, node, name),
      isServed: (address, name, token, answer) => isServed(address, selectChallengePort(config), name, token, answer),
    });
    this.#stopServing = serveCertificates(source, (node, name) => {
      if (!HOSTNAME_PATTERN.test(name)) return undefined;
      // Send the private key only to a node that serves this hostname.
      const isBalancer = source.facts.view.snapshot().certificates.get(`${node}/${name}`) !== undefined;
      log.info("certificate handed on", { name, node, given: isBalancer });
      return isBalancer ? store.read(name) : undefined;
    });
  }

  /**
   * Selects the hostnames that need ACME certificates: each exact name in `l7_acme_names`, and each entry of `hosts`
   * that matches a wildcard in that setting.
   */
  setHostnames(hosts: Iterable<string>): void {
    const { config, source, isCovered } = this.#dependencies;
    const allowed = config.l7_acme_names.split(/[\s,]+/).map((name) => name.toLowerCase());
    const wildcardSuffixes = allowed.flatMap((name) => (name.startsWith("*.") ? [name.slice(1)] : []));
    const matchedHosts = [...hosts].filter((host) => wildcardSuffixes.some((suffix) => host.endsWith(suffix)));
    const names = [...allowed, ...matchedHosts].filter((name) => HOSTNAME_PATTERN.test(name) && !isCovered(name));
    this.#manager.setHostnames(new Set(names));
    // Withdraw certificate facts left over from the agent's previous run.
    source.facts.withdrawStale(["certificate"]);
  }

  problems(): Iterable<{ readonly name: string; readonly said: string }> {
    return this.#manager.problems();
  }

  stop(): Promise<void> {
    this.#stopServing();
    return this.#manager.stop();
  }
}

export function resolveDirectoryUrl(text: string): string {
  const url = DIRECTORIES[text.toLowerCase()] ?? text;
  if (URL.parse(url)?.protocol === "https:") return url;
  throw new NetError("invalid", {
    tried: "use the setting l7_acme",
    said: `${JSON.stringify(text)} is not an HTTPS URL`,
    remedy: `use ${Object.keys(DIRECTORIES).join(", ")}, or an ACME directory URL`,
  });
}

/** Loads or creates the account key. The key grants full access to the account, so it never leaves this node. */
function loadAccountKey(files: Files, path: string): string {
  const existingKey = readTextIfExists(files, path);
  if (existingKey !== undefined) return existingKey;
  const generatedKey = newAccountKey();
  files.replace(path, generatedKey, 0o600);
  return generatedKey;
}

/** `authorities` is the CA file that verifies the ACME server. If empty, the default trust store is used. */
function createTransport(files: Files, authorities: string): AcmeOptions["sendRequest"] {
  return async (method, url, content, maxBytes) => {
    if (URL.parse(url)?.protocol !== "https:") {
      throw new NetError("invalid", { tried: `request ${url.slice(0, 200)}`, said: "ACME requires HTTPS" });
    }
    const ca =
      authorities === "" ? undefined : parsePemBlocks(readTextIfExists(files, authorities) ?? "").filter(isCertificate);
    const response = await fetch(url, {
      method,
      redirect: "manual",
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
      headers: { "user-agent": `dcos-net/${VERSION}`, "content-type": "application/jose+json" },
      ...(method === "POST" && { body: content }),
      ...(ca !== undefined && { tls: { ca: ca.map(({ text }) => text) } }),
    });
    return { status: response.status, headers: response.headers, body: await readBody(response, maxBytes) };
  };
}

async function readBody({ body }: Response, maxBytes: number): Promise<string> {
  const bytes = await readWhole(body, maxBytes);
  if (bytes !== undefined) return new TextDecoder().decode(bytes);
  throw new NetError("invalid", { tried: "read an ACME response", said: `the body exceeds ${maxBytes} bytes` });
}

/** Checks that a load balancer serves the HTTP-01 challenge response. */
async function isServed(address: string, port: number, name: string, token: string, answer: string): Promise<boolean> {
  const host = address.includes(":") ? `[${address}]` : address;
  const url = `http://${host}:${port}/.well-known/acme-challenge/${token}`;
  try {
    const options = {
      headers: { Host: name },
      redirect: "manual",
      signal: AbortSignal.timeout(PROBE_TIMEOUT_MS),
    } as const;
    return (await readBody(await fetch(url, options), answer.length)) === answer;
  } catch {
    return false;
  }
}

function selectChallengePort(config: Config): number {
  return config.l7 === "on" ? config.l7_http_port : config.l7_admin_router_http_port;
}

function readTextIfExists(files: Files, path: string): string | undefined {
  const bytes = files.read(path);
  return bytes && new TextDecoder().decode(bytes);
}
