import type { Config } from "../../agent/config/config.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { type FetchOptions, fetchText } from "../../lib/clients/http.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { readString } from "../../lib/formats/lenient-json.ts";
import { formatHostPort } from "../../lib/net/endpoint.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { VERSION } from "../../lib/version.ts";
import { AcmeClient } from "../acme/client.ts";
import { AcmeError } from "../acme/errors.ts";
import { KeyHistory } from "../acme/history.ts";
import { AcmeManager, type SharedCertificate } from "../acme/manager.ts";
import { type AcmeNames, isHostname, parseAcmeNames, selectHostnames } from "../acme/names.ts";
import type { SessionOptions } from "../acme/session.ts";
import { AcmeStorage, digest } from "../acme/storage.ts";
import type { LocalCertificate } from "../api/certificate-query.ts";
import { ACME_PREFIX } from "../tls/choice.ts";
import { decodeFile } from "../tls/formats.ts";
import { isCertificate } from "../tls/pem.ts";
import type { AcmeRefusal, CertificateReport } from "../tls/report.ts";
import { openClusterRecords } from "./acme-records.ts";
import { resolveBinding, resolveDirectoryUrl } from "./acme-settings.ts";
import { readContent } from "./certificate-files.ts";
import { fetchCertificate, serveCertificates } from "./certificate-transfer.ts";

const REQUEST_TIMEOUT_MS = 30_000;
const PROBE_TIMEOUT_MS = 2000;
/** A CA always sends HTTP-01 requests to this port. */
const PUBLIC_PORT = 80;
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
  readonly #client: AcmeClient;
  readonly #storage: AcmeStorage;
  readonly #history: KeyHistory;
  readonly #subscriptions: readonly Cancel[];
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
    this.#client = client;
    this.#storage = store;
    this.#history = new KeyHistory(store, openClusterRecords(source.definition), clock);
    this.#manager = new AcmeManager({
      self: source.self.id,
      server: new URL(directory).host,
      directory: digest(directory),
      history: this.#history,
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
      isReachable: (name, token, answer) => isReachable(selectChallengePort(config), name, token, answer),
    });
    this.#subscriptions = [
      serveCertificates(source, (node, name) => this.#share(node, name)),
      startTimer(clock, "acme-cleanup", CLEANUP_INTERVAL_MS, () => this.#removeUnused()),
      ...this.#history.subscribe(() => void this.#removeUnused()),
    ];
  }

  /**
   * Selects the hostnames that need ACME certificates: each exact name in `l7_acme_names`, and each entry of `hosts`
   * that matches a wildcard in that setting.
   */
  setHostnames(hosts: Iterable<string>): void {
    const { source, isCovered } = this.#dependencies;
    const isFirst = this.#needed === undefined;
    this.#needed = new Set(selectHostnames(this.#names, hosts).filter((name) => !isCovered(name)));
    this.#manager.setHostnames(this.#needed);
    // Withdraw certificate facts left over from the agent's previous run.
    source.facts.withdrawStale(["certificate"]);
    if (isFirst) void this.#removeUnused();
  }

  *problems(): Generator<AcmeRefusal> {
    for (const { entry, problem } of this.#names.invalid) {
      yield { name: entry, said: problem, remedy: "correct or remove the entry, and restart the agent" };
    }
    yield* this.#manager.problems();
  }

  isNeeded(name: string): boolean {
    return this.#needed?.has(name) === true;
  }

  /** Describes the needed and the stored certificates. `served` lists the certificates that HAProxy gets. */
  *list(served: readonly CertificateReport[]): Generator<LocalCertificate> {
    const { source, clock } = this.#dependencies;
    const problems = new Map(
      [...this.problems()].map(({ name, said: problem, remedy }) => [name, { problem, remedy }]),
    );
    const issued = served.filter(({ file }) => file.startsWith(ACME_PREFIX));
    const reports = new Map(issued.flatMap((report) => report.names.map((name) => [name, report] as const)));
    for (const { entry: name } of this.#names.invalid)
      yield { name, source: "none", state: "failed", ...problems.get(name) };
    for (const name of new Set([...(this.#needed ?? []), ...this.#storage.listNames()])) {
      const { fingerprint, holders } = this.#history.get(name);
      const report = reports.get(name);
      const renewAt = Math.floor(this.#manager.renewalTimeOf(name));
      // A supplied certificate in its last day can still take precedence over a short-lived one.
      const isLoaded =
        report === undefined ? served.some(({ names }) => names.includes(name)) : report.fingerprint === fingerprint;
      const progress = isLoaded && clock.now() < renewAt ? "valid" : problems.has(name) ? "failed" : "ordering";
      yield {
        name,
        source: "acme",
        state: this.isNeeded(name) ? progress : "unused",
        ...(report && { from: report.from, until: report.until }),
        ...(renewAt > 0 && { renewAt }),
        ...(fingerprint !== "" && { fingerprint, holders: [...holders, source.self.id] }),
        generation: this.#history.wantedGeneration(name),
        replaced: this.#history.listReplaced(name).map((each) => each.fingerprint),
        ...problems.get(name),
      };
    }
  }

  /** Revokes a current or replaced certificate at the CA. */
  async revoke(name: string, fingerprint: string): Promise<void> {
    const pem = this.#storage.listNames().includes(name) ? this.#history.find(name, fingerprint) : undefined;
    if (pem === undefined) {
      throw new NetError("not-found", {
        tried: `revoke the certificate for ${name}`,
        reason: "the node no longer has its key",
      });
    }
    await this.#client.revoke(name, pem);
    this.#dependencies.log.info("certificate revoked", { name, fingerprint });
  }

  async stop(): Promise<void> {
    for (const cancel of this.#subscriptions) cancel();
    await this.#manager.stop();
    this.#abort.abort();
    await this.#history
      .save()
      .catch((error) => this.#dependencies.log.warn("certificate history not saved", { problem: messageOf(error) }));
  }

  #share(node: string, name: string): SharedCertificate | undefined {
    const { source, log } = this.#dependencies;
    if (!isHostname(name)) return undefined;
    // Send the private key only to a node that serves this hostname.
    const isBalancer = source.facts.view.snapshot().certificates.get(`${node}/${name}`) !== undefined;
    log.info("certificate handed on", { name, node, given: isBalancer });
    const pem = isBalancer ? this.#storage.read(name) : undefined;
    if (pem === undefined) return undefined;
    const { holders } = this.#history.get(name);
    this.#history.addHolders(name, [node]);
    return { pem, ...(holders.length > 0 && { holders }) };
  }

  async #removeUnused(): Promise<void> {
    const { log } = this.#dependencies;
    if (this.#needed === undefined) return;
    try {
      for (const name of this.#history.removeUnused(this.#needed)) log.info("unused certificate removed", { name });
      await this.#history.save();
    } catch (error) {
      log.warn("unused certificates not removed", { problem: messageOf(error) });
    }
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
      const reason = `the request to ${new URL(url).host} failed: ${messageOf(error)}`;
      throw new AcmeError(tried, reason, { reason: VERIFICATION_ERROR.test(code) ? "untrusted" : "unreachable" });
    }
  };
}

export function readAuthorities(path: string): string[] {
  const content = readContent(path);
  const blocks = "text" in content ? decodeFile(path, content.text).blocks.filter(isCertificate) : [];
  if (blocks.length > 0) return blocks.map(({ text }) => text);
  const problem = "problem" in content ? content.problem : "the file contains no certificate";
  throw new AcmeError(`read ${path}`, `l7_acme_authorities: ${path}: ${problem}`, { reason: "untrusted" });
}

/** Checks that a load balancer serves the HTTP-01 challenge response. */
function isServed(address: string, port: number, name: string, token: string, answer: string): Promise<boolean> {
  // A proxy that leads to the CA may be unable to reach the cluster's nodes.
  return returnsAnswer(formatHostPort(address, port), token, answer, { proxy: "never", headers: { Host: name } });
}

/** Checks that a hostname leads to a load balancer. Port forwarding may not apply inside the site, so `port` counts too. */
async function isReachable(port: number, name: string, token: string, answer: string): Promise<boolean> {
  // A reused connection would keep leading to the hostname's previous address.
  const options = { proxy: "environment", keepalive: false } as const;
  const checks = [...new Set([PUBLIC_PORT, port])].map((each) =>
    returnsAnswer(`${name}:${each}`, token, answer, options),
  );
  return (await Promise.all(checks)).includes(true);
}

async function returnsAnswer(host: string, token: string, answer: string, options: FetchOptions): Promise<boolean> {
  const url = `http://${host}/.well-known/acme-challenge/${token}`;
  try {
    return (await fetchText(url, { ...options, timeoutMs: PROBE_TIMEOUT_MS, maxBytes: answer.length })).text === answer;
  } catch {
    return false;
  }
}

function selectChallengePort(config: Config): number {
  return config.l7 === "on" ? config.l7_http_port : config.l7_admin_router_http_port;
}
