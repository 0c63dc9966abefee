import type { CertificateBody, IssuedCertificate } from "../../facts/fact.ts";
import type { CertificateFailure } from "../../facts/kinds/certificate.ts";
import type { Publisher } from "../../facts/publisher.ts";
import type { FactView, Snapshot, ViewDelta } from "../../facts/view.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import { findCertificateFor } from "../tls/identities.ts";
import type { AcmeRefusal } from "../tls/report.ts";
import { readRenewalId } from "../tls/x509.ts";
import { isLocalFailure, isValidationFailure, suggestRemedy } from "./advice.ts";
import type { PublishChallenge, RenewedCertificate } from "./client.ts";
import { AcmeError, type AcmeErrorDetails } from "./errors.ts";
import type { KeyHistory } from "./history.ts";
import {
  backoffMs,
  earlyRetryDelayMs,
  isCurrent,
  type PeerState,
  planNextStep,
  selectCooperatingPeers,
  usesSameCa,
} from "./plan.ts";
import { type HeldCertificate, type RenewalOptions, RenewalSchedule } from "./renewal.ts";
import { RepairCheck, type RepairCheckOptions } from "./repair-check.ts";

/**
 * Before a node orders a certificate, it announces the order and waits this long for the announcement to reach all load
 * balancers.
 */
const CLAIM_PROPAGATION_MS = 1000;
/**
 * Maximum wait for all load balancers to serve a challenge response. After this time, the order continues even if some
 * do not.
 */
const CHALLENGE_TIMEOUT_MS = 10_000;
const POLL_MS = 50;
const MAX_GAP_MS = 60_000;
const NODE_FAILURE: AcmeErrorDetails = { reason: "node" };

/** A certificate and its key in PEM format, with the other nodes that are known to have had the key. */
export interface SharedCertificate {
  readonly pem: string;
  readonly holders?: string[];
}

export interface AcmeManagerOptions extends RenewalOptions, RepairCheckOptions {
  /** The ACME server's hostname. */
  readonly server: string;
  /** A hash of the directory URL. */
  readonly directory: string;
  readonly view: Pick<FactView, "snapshot" | "subscribe">;
  readonly publisher: Pick<Publisher, "put" | "remove" | "flush">;
  /** Orders a certificate from the ACME server. Returns the certificate, its chain and its key in PEM format. */
  readonly obtain: (name: string, publish: PublishChallenge, renewed?: RenewedCertificate) => Promise<string>;
  /** Returns true if the next `obtain` resumes an order. */
  readonly hasSavedOrder: (name: string) => boolean;
  /** Fetches a certificate and its key from another node. */
  readonly fetch: (node: string, name: string) => Promise<SharedCertificate>;
  /** Checks that the load balancer at `address` serves the challenge response. */
  readonly isServed: (address: string, name: string, token: string, answer: string) => Promise<boolean>;
  readonly history: KeyHistory;
  readonly random: () => number;
}

/** Obtains and renews ACME certificates in coordination with the other load balancers. */
export class AcmeManager {
  readonly #options: AcmeManagerOptions;
  readonly #controller: Controller;
  readonly #localStates = new Map<string, CertificateBody>();
  /** The local time at which each peer's order announcement was first seen. The peer's own clock may be off. */
  readonly #claimTimes = new WeakMap<CertificateBody, number>();
  readonly #renewals: RenewalSchedule;
  readonly #repairs: RepairCheck;
  #isOrdering = false;
  #isPolling = false;

  constructor(options: AcmeManagerOptions) {
    const { clock, random, view, log, history } = options;
    this.#options = options;
    this.#renewals = new RenewalSchedule(options);
    this.#repairs = new RepairCheck(options, (name) => this.#endBackoff(name));
    this.#controller = startController(clock, {
      name: "acme",
      run: () => this.#reconcile(),
      triggers: (request) => [
        view.subscribe(({ certificates: { added, changed, removed }, nodes }) => {
          if (added.length + changed.length + removed.length + nodes.changed.length > 0) request();
        }),
        ...history.subscribe(request),
      ],
      pace: MAX_GAP_MS,
      minGapMs: POLL_MS,
      backoff: { first: 1000, max: MAX_GAP_MS },
      random,
      onFailure: (error) => log.error("certificates of the ACME server not kept", { problem: messageOf(error) }),
    });
  }

  /** Replaces the set of hostnames that need certificates. */
  setHostnames(names: ReadonlySet<string>): void {
    const { publisher } = this.#options;
    for (const name of this.#localStates.keys()) {
      if (names.has(name)) continue;
      this.#localStates.delete(name);
      this.#renewals.set(name, undefined);
      publisher.remove({ kind: "certificate", key: name });
    }
    for (const name of names) if (!this.#localStates.has(name)) this.#publishState(this.#restoreState(name));
    publisher.flush();
    this.#controller.request();
  }

  /** Yields each hostname whose issuance or renewal failed. A peer's failure also leaves this node without it. */
  *problems(): Generator<AcmeRefusal> {
    for (const { name, refusal: own } of this.#localStates.values()) {
      if (this.#options.clock.now() < this.renewalTimeOf(name)) continue;
      const [latest] = this.#listFailures(name)
        .filter((refusal) => refusal === own || !isLocalFailure(refusal))
        .sort((a, b) => b.until - a.until);
      if (latest !== undefined) yield { name, said: latest.said, remedy: suggestRemedy(name, latest) };
    }
  }

  /** Returns Unix time in milliseconds, or 0 if the certificate is missing or must be replaced. */
  renewalTimeOf(name: string): number {
    return this.#options.history.isOutdated(name) ? 0 : (this.#renewals.renewalTimeOf(name) ?? 0);
  }

  async stop(): Promise<void> {
    await this.#controller.stop();
    this.#repairs.setHostnames([]);
    // An order that is still running must publish nothing more.
    this.#localStates.clear();
    this.#renewals.clear();
  }

  /**
   * Restores the certificate and backoff state from the agent's previous run. A local failure is retried at once,
   * because the restart may have corrected the settings.
   */
  #restoreState(name: string): CertificateBody {
    const { self, view, history } = this.#options;
    const previous = view.snapshot().certificates.get(`${self}/${name}`)?.body;
    const state = this.#adopt(name, summarizeCertificate(name, history.read(name)));
    const refusal = previous !== undefined && usesSameCa(state, previous) ? previous.refusal : undefined;
    return refusal === undefined || isLocalFailure(refusal) ? state : { ...state, refusal };
  }

  /** Schedules the certificate's renewal, and returns the state to publish. */
  #adopt(name: string, certificate: HeldCertificate | undefined): CertificateBody {
    const { server, directory, history } = this.#options;
    this.#renewals.set(name, certificate);
    if (certificate === undefined) return { name, server, directory };
    const { fingerprint, from, until } = certificate;
    const { generation } = history.get(name);
    return { name, server, directory, has: { fingerprint, from, until, ...(generation > 0 && { generation }) } };
  }

  #publishState(body: CertificateBody): void {
    const { publisher } = this.#options;
    this.#localStates.set(body.name, body);
    const isChecked = body.refusal !== undefined && isValidationFailure(body.refusal);
    const published = isChecked ? { answers: [this.#repairs.answer], ...body } : body;
    publisher.put({ kind: "certificate", key: body.name, body: published });
    publisher.flush();
  }

  async #reconcile(): Promise<void> {
    let failure: unknown;
    await this.#trackHolders().catch((error) => (failure = error));
    for (const name of [...this.#localStates.keys()]) {
      const step = this.#planNextStep(name);
      if (step.kind === "fetch") await this.#fetch(name, step.node, step.has).catch((error) => (failure = error));
      // Place one order at a time to limit load on the ACME server. Fetches from peers continue meanwhile.
      if (step.kind !== "order" || this.#isOrdering) continue;
      this.#isOrdering = true;
      void this.#order(name)
        .catch((error) => this.#options.log.error("certificate not asked for", { name, problem: messageOf(error) }))
        .then(() => {
          this.#isOrdering = false;
          this.#controller.request();
        });
    }
    if (!this.#isPolling) {
      this.#isPolling = true;
      void this.#renewals.poll(() => this.#controller.request()).then(() => (this.#isPolling = false));
    }
    this.#repairs.setHostnames([...this.#localStates.keys()].filter((name) => this.#mayRetryEarly(name)));
    if (failure !== undefined) throw failure;
  }

  async #trackHolders(): Promise<void> {
    const { view, history, log } = this.#options;
    for (const {
      owner,
      body: { name, has },
    } of view.snapshot().certificates.values()) {
      if (this.#localStates.has(name) && has?.fingerprint === history.get(name).fingerprint)
        history.addHolders(name, [owner]);
    }
    for (const name of this.#localStates.keys()) {
      if (history.replaceIfExposed(name)) log.info("certificate key held by a removed node", { name });
    }
    await history.save();
  }

  #mayRetryEarly(name: string): boolean {
    const { refusal, asking } = this.#localStates.get(name) ?? {};
    const { clock, history } = this.#options;
    if (asking !== undefined || !isCurrent(refusal, history.wantedGeneration(name))) return false;
    return isValidationFailure(refusal) && (refusal.earlyFrom ?? 0) <= clock.now() && clock.now() < refusal.until;
  }

  #endBackoff(name: string): void {
    const { clock, log } = this.#options;
    const state = this.#localStates.get(name);
    if (state?.refusal === undefined || !this.#mayRetryEarly(name)) return;
    log.info("certificate challenge URL reachable", { name });
    const earlyRetries = (state.refusal.earlyRetries ?? 0) + 1;
    this.#publishState({ ...state, refusal: { ...state.refusal, until: Math.floor(clock.now()), earlyRetries } });
    this.#controller.request();
  }

  #planNextStep(name: string): ReturnType<typeof planNextStep> {
    const { self, clock, view, history } = this.#options;
    const localState = this.#localStates.get(name);
    if (localState === undefined) return { kind: "rest" };
    const peers = listPeerStates(name, self, view.snapshot()).map((peer): PeerState => {
      if (peer.body.asking === undefined) return peer;
      return { ...peer, body: { ...peer.body, asking: this.#claimTimes.getOrInsert(peer.body, clock.now()) } };
    });
    return planNextStep(self, localState, peers, clock.now(), this.renewalTimeOf(name), history.wantedGeneration(name));
  }

  async #fetch(name: string, node: string, certificate: IssuedCertificate): Promise<void> {
    const { log, fetch } = this.#options;
    const { pem, holders = [] } = await fetch(node, name);
    await this.#store(name, { pem, holders: [...holders, node] }, certificate);
    log.info("certificate taken over", { name, node });
  }

  async #order(name: string): Promise<void> {
    const { clock, log, obtain, history } = this.#options;
    const before = this.#localStates.get(name);
    if (before === undefined) return;
    this.#publishState({ ...before, asking: clock.now() });
    await sleep(this.#options.clock, CLAIM_PROPAGATION_MS);
    if (this.#planNextStep(name).kind !== "order") return this.#endOrder(name);
    log.info("certificate asked for", { name, server: before.server });
    const generation = history.wantedGeneration(name);
    try {
      const publish: PublishChallenge = (token, answer) => this.#publishChallenge(name, token, answer);
      await this.#store(name, { pem: await obtain(name, publish, this.#renewals.certificateOf(name)) });
      log.info("certificate obtained", { name });
    } catch (error) {
      if (this.#localStates.has(name)) this.#failOrder(name, generation, error);
    }
  }

  #failOrder(name: string, generation: number, error: unknown): void {
    const { clock, log, hasSavedOrder } = this.#options;
    const earlier = this.#listFailures(name);
    const times = Math.max(0, ...earlier.map((each) => each.times)) + 1;
    const earlyRetries = Math.max(0, ...earlier.map((each) => each.earlyRetries ?? 0));
    const { reason: cause, waitMs: wanted } = error instanceof AcmeError ? error.details : NODE_FAILURE;
    const waitMs = backoffMs(times, wanted, cause);
    const reason = (error instanceof AcmeError && error.reason) || messageOf(error);
    // Facts accept only well-formed text without control characters.
    const problem = reason
      .replace(/\p{Cc}/gu, " ")
      .slice(0, 1000)
      .toWellFormed();
    log.warn("certificate refused", { name, problem, cause, again_in_s: Math.round(waitMs / 1000) });
    const until = Math.ceil(clock.now() + waitMs);
    const earlyFrom = Math.floor(clock.now() + earlyRetryDelayMs(earlyRetries, wanted));
    const refusal = { said: problem, times, until, cause, generation, earlyRetries, earlyFrom };
    this.#endOrder(name, { ...refusal, ...(hasSavedOrder(name) && { resumable: true }) });
  }

  /**
   * Withdraws this node's order announcement and challenge responses, and publishes the failure, if any. Rereads the
   * hostname's state, because during the order the hostname may have been removed or its certificate fetched from a
   * peer.
   */
  #endOrder(name: string, refusal?: CertificateBody["refusal"]): void {
    const current = this.#localStates.get(name);
    if (current === undefined) return;
    const { asking: _claim, answers: _challenges, ...state } = current;
    this.#publishState({ ...state, ...(refusal && { refusal }) });
  }

  /** Returns the last failed order of each load balancer, unless a new order was requested since. */
  #listFailures(name: string): CertificateFailure[] {
    const { self, view, history } = this.#options;
    const own = this.#localStates.get(name);
    const peers = own === undefined ? [] : selectCooperatingPeers(own, listPeerStates(name, self, view.snapshot()));
    return [own?.refusal, ...peers.map(({ body }) => body.refusal)].filter((refusal) =>
      isCurrent(refusal, history.wantedGeneration(name)),
    );
  }

  /** Publishes a challenge response and waits until every load balancer serves it. */
  async #publishChallenge(name: string, token: string, answer: string): Promise<void> {
    const { self, view, clock, isServed } = this.#options;
    const localState = this.#localStates.get(name);
    if (localState === undefined)
      throw new NetError("unavailable", {
        tried: `get a certificate for ${name}`,
        reason: "the hostname no longer needs a certificate",
      });
    this.#publishState({ ...localState, answers: [...(localState.answers ?? []), answer] });
    const { nodes } = view.snapshot();
    const balancers = [
      self,
      ...listPeerStates(name, self, view.snapshot()).flatMap((peer) => (peer.isAlive ? peer.node : [])),
    ];
    let missing = balancers.flatMap((node) => nodes.get(node)?.fact.body.addresses[0] ?? []);
    for (
      const deadline = clock.monotonic() + CHALLENGE_TIMEOUT_MS;
      missing.length > 0 && clock.monotonic() < deadline;
    ) {
      const served = await Promise.all(missing.map((address) => isServed(address, name, token, answer)));
      missing = missing.filter((_, index) => served[index] !== true);
      if (missing.length > 0) await sleep(this.#options.clock, POLL_MS);
    }
    if (missing.length > 0) this.#options.log.warn("challenge not served everywhere", { name, balancers: missing });
  }

  async #store(name: string, { pem, holders = [] }: SharedCertificate, fetched?: IssuedCertificate): Promise<void> {
    const { history } = this.#options;
    const certificate = summarizeCertificate(name, pem);
    if (certificate === undefined || (fetched !== undefined && certificate.fingerprint !== fetched.fingerprint)) {
      throw new NetError("invalid", {
        tried: `store the certificate for ${name}`,
        reason: "the certificate is corrupt or is not the one requested",
      });
    }
    // An ordered key has not left this node, so it also satisfies the requests that arrived during the order.
    const generation = fetched === undefined ? history.wantedGeneration(name) : (fetched.generation ?? 0);
    await history.write(name, pem, certificate.fingerprint, generation);
    history.addHolders(name, holders);
    if (this.#localStates.has(name)) this.#publishState(this.#adopt(name, certificate));
    // The loop repeats a failed save, and reports its error.
    await history.save().catch(() => this.#controller.request());
  }
}

/** Returns the active ACME challenge responses, keyed by URL path. */
export function collectChallenges({ certificates, nodes }: Snapshot): Map<string, string> {
  const answers = [...certificates.values()].flatMap(({ owner, body }) =>
    nodes.get(owner)?.liveness === "alive" ? (body.answers ?? []) : [],
  );
  return new Map(answers.map((answer) => [`/.well-known/acme-challenge/${answer.replace(/\..*/, "")}`, answer]));
}

/** Returns true if the delta may affect the challenge responses. */
export function affectsChallenges({ certificates: { added, changed, removed } }: ViewDelta): boolean {
  const bodies = [...added.map(({ value }) => value), ...removed.map(({ value }) => value)];
  const both = changed.flatMap(({ before, after }) => [before, after]);
  return [...bodies, ...both].some(({ body }) => body.answers !== undefined);
}

function listPeerStates(name: string, self: string, { certificates, nodes }: Snapshot): PeerState[] {
  return [...certificates.values()].flatMap(({ owner, body }) =>
    body.name === name && owner !== self
      ? [{ node: owner, isAlive: nodes.get(owner)?.liveness === "alive", body }]
      : [],
  );
}

/** Summarizes the certificate for `name`. Returns undefined unless `pem` contains both that certificate and its key. */
function summarizeCertificate(name: string, pem: string | undefined): HeldCertificate | undefined {
  const certificate = findCertificateFor(name, pem);
  if (certificate === undefined) return undefined;
  const { fingerprint, from, until } = certificate;
  return { fingerprint, from, until, renewalId: readRenewalId(certificate) };
}
