import type { Config } from "../../agent/config/config.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Cancel } from "../../lib/clock.ts";
import { formatHostPort } from "../../lib/endpoint.ts";
import { messageOf } from "../../lib/error.ts";
import { every } from "../../lib/every.ts";
import { fetchText } from "../../lib/http.ts";
import { readString } from "../../lib/lenient-json.ts";
import { VERSION } from "../../lib/version.ts";
import { AcmeClient } from "../acme/client.ts";
import { AcmeError } from "../acme/errors.ts";
import { AcmeManager } from "../acme/manager.ts";
import { type AcmeNames, isHostname, parseAcmeNames, selectHostnames } from "../acme/names.ts";
import type { SessionOptions } from "../acme/session.ts";
import { AcmeStorage, digest } from "../acme/storage.ts";
import { decodeFile } from "../tls/formats.ts";
import { isCertificate } from "../tls/pem.ts";
import type { AcmeRefusal } from "../tls/report.ts";
import { resolveBinding, resolveDirectoryUrl } from "./acme-settings.ts";
import { readContent } from "./certificate-files.ts";
import { fetchCertificate, serveCertificates } from "./certificate-transfer.ts";

const REQUEST_TIMEOUT_MS = 30_000;
const PROBE_TIMEOUT_MS = 2000;
const CLEANUP_INTERVAL_MS = 3_600_000;
/** Matches the error codes of a failed certificate verification. */
const VERIFICATION_ERROR = /CERT|UNABLE_TO_VERIFY/;

export interface AcmeDependencies extends Pick<FeatureContext, "clock" | "config" | "files" | "log"> {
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
  readonly #names: AcmeNames;
  readonly #stopServing: Cancel;
  readonly #stopCleaning: Cancel;
  readonly #abort = new AbortController();
  /** The hostnames that need certificates. Undefined until the initial sync completes. */
  #needed: ReadonlySet<string> | undefined;

  /** Throws a NetError `invalid` if a setting is invalid. */
  constructor(dependencies: AcmeDependencies) {
    const { clock, config, files, log, source } = dependencies;
    this.#dependencies = dependencies;
    const directory = resolveDirectoryUrl(config.l7_acme);
    const binding = resolveBinding(config);
    const store = new AcmeStorage(files, `${config.state_dir}/l7/acme`, directory, clock.now());
    this.directory = store.certificates;
    this.#names = parseAcmeNames(config.l7_acme_names);
    const client = new AcmeClient({
      directory,
      binding,
      log,
      email: config.l7_acme_email,
      clock,
      signal: this.#abort.signal,
      orders: store.orders,
      loadAccountKey: () => store.loadAccountKey(binding?.keyId ?? ""),
      sendRequest: createTransport(config.l7_acme_authorities),
    });
    this.#manager = new AcmeManager({
      self: source.self.id,
      server: new URL(directory).host,
      directory: digest(directory),
      store,
      log,
      clock,
      random: Math.random,
      view: source.facts.view,
      publisher: source.facts.publisher,
      obtain: (name, publish, renewed) => client.obtain(name, publish, renewed),
      hasSavedOrder: (name) => store.orders.read(name) !== undefined,
      fetchRenewalInfo: (renewalId) => client.fetchRenewalInfo(renewalId),
      fetch: (node, name) => fetchCertificate(source, node, name),
      isServed: (address, name, token, answer) => isServed(address, selectChallengePort(config), name, token, answer),
    });
    this.#stopServing = serveCertificates(source, (node, name) => {
      if (!isHostname(name)) return undefined;
      // Send the private key only to a node that serves this hostname.
      const isBalancer = source.facts.view.snapshot().certificates.get(`${node}/${name}`) !== undefined;
      log.info("certificate handed on", { name, node, given: isBalancer });
      return isBalancer ? store.read(name) : undefined;
    });
    this.#stopCleaning = every(clock, CLEANUP_INTERVAL_MS, () => {
      try {
        const removed = this.#needed === undefined ? [] : store.removeUnused(this.#needed, clock.now());
        for (const name of removed) log.info("unused certificate removed", { name });
      } catch (error) {
        log.warn("unused certificates not removed", { problem: messageOf(error) });
      }
    });
  }

  /**
   * Selects the hostnames that need ACME certificates: each exact name in `l7_acme_names`, and each entry of `hosts`
   * that matches a wildcard in that setting.
   */
  setHostnames(hosts: Iterable<string>): void {
    const { source, isCovered } = this.#dependencies;
    this.#needed = new Set(selectHostnames(this.#names, hosts).filter((name) => !isCovered(name)));
    this.#manager.setHostnames(this.#needed);
    // Withdraw certificate facts left over from the agent's previous run.
    source.facts.withdrawStale(["certificate"]);
  }

  *problems(): Generator<AcmeRefusal> {
    for (const { entry, problem } of this.#names.invalid) {
      yield { name: entry, said: problem, remedy: "correct or remove the entry, and restart the agent" };
    }
    yield* this.#manager.problems();
  }

  async stop(): Promise<void> {
    this.#stopServing();
    this.#stopCleaning();
    await this.#manager.stop();
    this.#abort.abort();
  }
}

/** `authorities` is the CA file that verifies the ACME server. If empty, the default trust store is used. */
export function createTransport(authorities: string): SessionOptions["sendRequest"] {
  return async (method, url, content, maxBytes) => {
    const tried = `request ${url.slice(0, 200)}`;
    if (URL.parse(url)?.protocol !== "https:") throw new AcmeError(tried, "ACME requires HTTPS", { reason: "other" });
    const ca = authorities === "" ? undefined : readAuthorities(authorities);
    try {
      const { status, headers, text } = await fetchText(url, {
        method,
        proxy: "environment",
        timeoutMs: REQUEST_TIMEOUT_MS,
        maxBytes,
        headers: { "user-agent": `dcos-net/${VERSION}`, "content-type": "application/jose+json" },
        ...(method === "POST" && { body: content }),
        ...(ca !== undefined && { tls: { ca } }),
      });
      return { status, headers, body: text };
    } catch (error) {
      const code = readString(error, "code") ?? "";
      if (code === "EMSGSIZE") throw new AcmeError("read an ACME response", messageOf(error), { reason: "other" });
      const said = `the request to ${new URL(url).host} failed: ${messageOf(error)}`;
      throw new AcmeError(tried, said, { reason: VERIFICATION_ERROR.test(code) ? "untrusted" : "unreachable" });
    }
  };
}

function readAuthorities(path: string): string[] {
  const content = readContent(path);
  const blocks = "text" in content ? decodeFile(path, content.text).blocks.filter(isCertificate) : [];
  if (blocks.length > 0) return blocks.map(({ text }) => text);
  const problem = "problem" in content ? content.problem : "the file contains no certificate";
  throw new AcmeError(`read ${path}`, `l7_acme_authorities: ${path}: ${problem}`, { reason: "untrusted" });
}

/** Checks that a load balancer serves the HTTP-01 challenge response. */
async function isServed(address: string, port: number, name: string, token: string, answer: string): Promise<boolean> {
  const url = `http://${formatHostPort(address, port)}/.well-known/acme-challenge/${token}`;
  try {
    // A proxy that leads to the CA may be unable to reach the cluster's nodes.
    const options = { proxy: "never", timeoutMs: PROBE_TIMEOUT_MS, maxBytes: answer.length } as const;
    return (await fetchText(url, { ...options, headers: { Host: name } })).text === answer;
  } catch {
    return false;
  }
}

function selectChallengePort(config: Config): number {
  return config.l7 === "on" ? config.l7_http_port : config.l7_admin_router_http_port;
}
