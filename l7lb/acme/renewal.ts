import type { IssuedCertificate } from "../../facts/fact.ts";
import { messageOf } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import type { RenewalInfo } from "./client.ts";
import { AcmeError, isTransient } from "./errors.ts";
import { computeRenewalTime } from "./plan.ts";

const HOUR_MS = 3_600_000;
/** The polling intervals of RFC 9773, section 4.3. */
const DEFAULT_POLL_MS = 6 * HOUR_MS;
const MIN_POLL_MS = 60_000;
const MAX_POLL_MS = 24 * HOUR_MS;
/** Whatever the CA suggests, renewal starts before the expiry warning does. */
const RESERVE_MS = 17 * 24 * HOUR_MS;
const RESERVE_SHARE = 1 / 5;
/** A renewed certificate is kept at least this long, so that a faulty CA or clock cannot cause a stream of orders. */
const MIN_AGE_MS = 6 * HOUR_MS;
const MIN_AGE_SHARE = 1 / 10;

export interface RenewalOptions extends Pick<Services, "log" | "clock"> {
  /** Returns undefined if the CA does not offer renewal information. */
  readonly fetchRenewalInfo: (renewalId: string) => Promise<RenewalInfo | undefined>;
}

export interface HeldCertificate extends IssuedCertificate {
  readonly renewalId: string | undefined;
}

interface Entry {
  readonly certificate: HeldCertificate;
  readonly notBefore: number;
  renewAt: number;
  /** The monotonic time of the next query. */
  pollAt: number;
}

/** Decides when to renew each certificate, with ACME Renewal Information (ARI, RFC 9773) if the CA offers it. */
export class RenewalSchedule {
  readonly #options: RenewalOptions;
  readonly #entries = new Map<string, Entry>();

  constructor(options: RenewalOptions) {
    this.#options = options;
  }

  /** Sets or removes a hostname's certificate. */
  set(name: string, certificate: HeldCertificate | undefined): void {
    if (certificate === undefined) return void this.#entries.delete(name);
    const minAgeMs = Math.min(MIN_AGE_MS, (certificate.until - certificate.from) * MIN_AGE_SHARE);
    const notBefore = this.#entries.has(name) ? this.#options.clock.now() + minAgeMs : 0;
    this.#entries.set(name, { certificate, notBefore, renewAt: computeRenewalTime(certificate), pollAt: 0 });
  }

  certificateOf(name: string): HeldCertificate | undefined {
    return this.#entries.get(name)?.certificate;
  }

  /** Returns the renewal time as Unix time in milliseconds, or undefined if the hostname has no certificate. */
  renewalTimeOf(name: string): number | undefined {
    const entry = this.#entries.get(name);
    return entry && Math.max(entry.renewAt, entry.notBefore);
  }

  /** Queries the CA for each certificate that is due, one at a time. Calls `onChange` for each new renewal time. */
  async poll(onChange: () => void): Promise<void> {
    const { clock, log, fetchRenewalInfo } = this.#options;
    for (const [name, entry] of this.#entries) {
      const { renewalId, until } = entry.certificate;
      if (renewalId === undefined || until <= clock.now() || clock.monotonic() < entry.pollAt) continue;
      let waitMs: number | undefined;
      try {
        const info = await fetchRenewalInfo(renewalId);
        waitMs = info?.waitMs;
        const renewAt = info === undefined ? entry.renewAt : pickRenewalTime(entry.certificate, info);
        if (renewAt !== entry.renewAt) {
          entry.renewAt = renewAt;
          log.info("certificate renewal scheduled", { name, at: new Date(renewAt).toISOString() });
          onChange();
        }
      } catch (error) {
        if (error instanceof AcmeError && isTransient(error)) waitMs = error.details.waitMs ?? HOUR_MS;
        log.info("certificate renewal information unavailable", { name, problem: messageOf(error) });
      }
      entry.pollAt = clock.monotonic() + Math.min(MAX_POLL_MS, Math.max(MIN_POLL_MS, waitMs ?? DEFAULT_POLL_MS));
    }
  }

  /** Forgets all certificates, which ends a running poll after its current query. */
  clear(): void {
    this.#entries.clear();
  }
}

/** The fingerprint serves as the random number, so that all nodes pick the same time, also after a restart. */
function pickRenewalTime({ fingerprint, from, until }: IssuedCertificate, { start, end }: RenewalInfo): number {
  const fraction = Number.parseInt(fingerprint.slice(0, 8), 16) / 2 ** 32;
  const latest = until - Math.min(RESERVE_MS, (until - from) * RESERVE_SHARE);
  return Math.floor(Math.min(latest, start + (end - start) * fraction));
}
