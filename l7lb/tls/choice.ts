import { isDefaultFile } from "./file-names.ts";
import { classifyProblem, type FileProblem, type Identity } from "./identities.ts";
import { toWildcard } from "./wildcard.ts";

const DAY_MS = 86_400_000;
/** Larger than any expiry time, so that priority outweighs expiry in `rank`. */
const PRIORITY_STEP_MS = 1e15;
/**
 * Warn this long before expiry, or for the last `WARN_SHARE` of the lifetime if that period is shorter. Renewal starts
 * earlier, so a certificate this close to expiry has failed to renew.
 */
const WARN_MS = 14 * DAY_MS;
const WARN_SHARE = 1 / 6;

/** The virtual directory prefix that identifies ACME certificates. */
export const ACME_PREFIX = "acme-server/";

/** The assignment of certificates to hostnames. */
export interface CertificateSelection {
  /** Served if the client sends no SNI or no certificate matches. Undefined if there are no certificates. */
  readonly fallback: Identity | undefined;
  /** The hostnames for which each identity was selected. */
  readonly names: ReadonlyMap<Identity, readonly string[]>;
  /**
   * The hostnames that each wildcard certificate must not serve. HAProxy would otherwise prefer an ECDSA wildcard to an
   * RSA certificate for the exact name, even if the wildcard has expired.
   */
  readonly exclusions: ReadonlyMap<Identity, readonly string[]>;
  /** Operator-supplied certificates that are not served only because they are outside their validity period. */
  readonly withheld: readonly Identity[];
}

/**
 * Selects one certificate per hostname and key algorithm, so that clients can negotiate the algorithm. If several
 * certificates match, prefers them in this order:
 * 1. Operator-supplied certificates that are valid now and for more than another day.
 * 2. Other certificates that are valid now, including ACME certificates.
 * 3. Certificates that have expired or are not yet valid.
 *
 * Within each group, the certificate with the latest expiry is selected. A certificate of another algorithm, or a
 * wildcard, also displaces a certificate: any valid one displaces group 3, and group 1 displaces ACME certificates.
 */
export function selectCertificates(identities: readonly Identity[], now: number): CertificateSelection {
  const best = findBestCertificates(identities, now);
  const candidatesFor = (name: string): Identity[] => [...(best.get(name)?.values() ?? [])];
  const [names, exclusions] = [new Map<Identity, string[]>(), new Map<Identity, string[]>()];
  const displaced = new Set<Identity>();
  for (const name of [...best.keys()].sort()) {
    const exact = candidatesFor(name);
    const wildcards = name.startsWith("*") || !name.includes(".") ? [] : candidatesFor(toWildcard(name));
    const isDisplaced = (identity: Identity): boolean =>
      [...exact, ...wildcards].some((other) => displaces(other, identity, now));
    for (const identity of exact) {
      if (isDisplaced(identity)) displaced.add(identity);
      else append(names, identity, name);
    }
    // HAProxy tries ECDSA before RSA, and for each algorithm the exact name before the wildcard.
    const rivals = wildcards.filter(({ certificate }) => certificate.algorithm !== "rsa");
    const isShadowed = ({ certificate }: Identity): boolean =>
      exact.some((other) => other.certificate.algorithm === certificate.algorithm && !isDisplaced(other));
    for (const identity of rivals)
      if (isDisplaced(identity) && !isShadowed(identity)) append(exclusions, identity, name);
  }
  const fallback = selectFallback(identities, names, now);
  const withheld = [...displaced].filter((each) => !names.has(each) && each !== fallback && !isFromAcme(each));
  return { fallback, names, exclusions, withheld };
}

/** Returns the highest-ranking certificate, keyed by hostname and then by key algorithm. */
function findBestCertificates(identities: readonly Identity[], now: number): Map<string, Map<string, Identity>> {
  const best = new Map<string, Map<string, Identity>>();
  for (const identity of identities) {
    const { names, algorithm } = identity.certificate;
    for (const name of names) {
      const byAlgorithm = best.get(name) ?? new Map<string, Identity>();
      const before = byAlgorithm.get(algorithm);
      if (before === undefined || rank(identity, now) > rank(before, now)) byAlgorithm.set(algorithm, identity);
      best.set(name, byAlgorithm);
    }
  }
  return best;
}

function append(lists: Map<Identity, string[]>, identity: Identity, name: string): void {
  lists.getOrInsert(identity, []).push(name);
}

function displaces(winner: Identity, loser: Identity, now: number): boolean {
  return isValid(loser, now) ? isFromAcme(loser) && isPreferred(winner, now) : isValid(winner, now);
}

/**
 * Prefers `default.pem`, then a certificate for `*`, then the first file in name order. A valid certificate precedes an
 * invalid one, except that `default.pem` stays in use until another certificate takes over all of its hostnames.
 */
function selectFallback(
  identities: readonly Identity[],
  selected: ReadonlyMap<Identity, unknown>,
  now: number,
): Identity | undefined {
  const candidates = identities.flatMap((identity) => {
    const { file, files, certificate } = identity;
    const isCurrent = selected.has(identity) || certificate.names.length === 0;
    const isDefault = files.some(isDefaultFile);
    if (!isCurrent && !(isDefault && isValid(identity, now))) return [];
    const criteria = [isDefault, isValid(identity, now), isCurrent, certificate.names.includes("*")];
    return [{ identity, order: `${criteria.map((isMet) => (isMet ? 0 : 1)).join("")} ${file}` }];
  });
  return candidates.sort((a, b) => (a.order < b.order ? -1 : 1))[0]?.identity;
}

function isFromAcme({ file }: Identity): boolean {
  return file.startsWith(ACME_PREFIX);
}

function isValid({ certificate: { from, until } }: Identity, now: number): boolean {
  return from <= now && now < until;
}

/** Returns true for an operator-supplied certificate that is valid now and for more than another day. */
export function isPreferred(identity: Identity, now: number): boolean {
  return isValid(identity, now) && identity.certificate.until > now + DAY_MS && !isFromAcme(identity);
}

function rank(identity: Identity, now: number): number {
  const priority = isPreferred(identity, now) ? 2 : isValid(identity, now) ? 1 : 0;
  return priority * PRIORITY_STEP_MS + identity.certificate.until;
}

/** Returns the next time at which the selection can change although no file does. */
export function findNextChange(identities: readonly Identity[], now: number): number {
  return identities
    .flatMap(({ certificate: { from, until } }) => [from, until - DAY_MS, until])
    .reduce((next, time) => (time > now && time < next ? time : next), Number.POSITIVE_INFINITY);
}

/** Returns each served certificate with its hostnames. The default certificate may have none. */
export function listServed({ names, fallback }: CertificateSelection): (readonly [Identity, readonly string[]])[] {
  return fallback === undefined || names.has(fallback) ? [...names] : [...names, [fallback, []]];
}

/** Reports certificates that have expired, expire soon or are not yet valid, unless they have a successor. */
export function findValidityProblems(selection: CertificateSelection, now: number): FileProblem[] {
  const served = listServed(selection).flatMap(([identity, names]) => describeValidity(identity, names, now));
  const withheld = selection.withheld.map(({ file, certificate: { from, until } }): FileProblem => {
    const reason = until <= now ? `expired on ${formatDate(until)}` : `is not valid before ${formatDate(from)}`;
    const problem = `the certificate ${reason}, so HAProxy serves another certificate for its hostnames`;
    return classifyProblem({ file, problem, remedy: "replace or remove the certificate" });
  });
  return [...served, ...withheld];
}

function describeValidity(identity: Identity, names: readonly string[], now: number): FileProblem[] {
  const { file, certificate } = identity;
  const { from, until } = certificate;
  const remedy = isFromAcme(identity)
    ? "check that l7_acme_names covers the hostname, and resolve any failed ACME order that `dcos-net status` reports"
    : "renew the certificate; the agent loads the new file automatically";
  if (until <= now) {
    return [{ file, problem: `the certificate expired on ${formatDate(until)}, so clients reject it`, remedy, names }];
  }
  if (from > now) {
    const problem = `the certificate is not valid before ${formatDate(from)}`;
    return [{ file, problem, remedy: "check this host's clock" }];
  }
  if (until - now > Math.min(WARN_MS, (until - from) * WARN_SHARE)) return [];
  return [{ file, problem: `the certificate expires on ${formatDate(until)}`, remedy }];
}

function formatDate(time: number): string {
  return new Date(time).toISOString().slice(0, 10);
}
