import type { FileProblem, Identity } from "./identities.ts";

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
}

/**
 * Selects one certificate per hostname and key algorithm, so that clients can negotiate the algorithm. If several
 * certificates match, prefers them in this order:
 * 1. Operator-supplied certificates that are valid now and for more than another day.
 * 2. Other certificates that are valid now, including ACME certificates.
 * 3. Certificates that have expired or are not yet valid.
 *
 * Within each group, the certificate with the latest expiry is selected.
 */
export function selectCertificates(identities: readonly Identity[], now: number): CertificateSelection {
  const best = new Map<string, Identity>();
  for (const identity of identities) {
    const { names, algorithm } = identity.certificate;
    for (const name of names) {
      const key = `${algorithm} ${name}`;
      const before = best.get(key);
      if (before === undefined || rank(identity, now) > rank(before, now)) best.set(key, identity);
    }
  }
  const names = Map.groupBy(best, ([, identity]) => identity);
  return {
    fallback: selectFallback([...names.keys()]),
    names: new Map([...names].map(([identity, all]) => [identity, all.map(([key]) => key.split(" ")[1] ?? "").sort()])),
  };
}

/** Prefers `default.pem`, then a certificate for `*`, then the first file in name order. */
function selectFallback(identities: readonly Identity[]): Identity | undefined {
  const order = ({ file, certificate }: Identity): string => {
    const isDefaultFile = /(?:^|\/)default(?:\.[^/]*)?$/.test(file) || file.startsWith("default/");
    return `${isDefaultFile ? 0 : certificate.names.includes("*") ? 1 : 2} ${file}`;
  };
  return [...identities].sort((a, b) => (order(a) < order(b) ? -1 : 1))[0];
}

function rank({ file, certificate: { from, until } }: Identity, now: number): number {
  const isValid = from <= now && now < until;
  const isUsableOperatorCertificate = isValid && until > now + DAY_MS && !file.startsWith(ACME_PREFIX);
  return (isUsableOperatorCertificate ? 2 : isValid ? 1 : 0) * PRIORITY_STEP_MS + until;
}

/** Reports served certificates that have expired, expire soon or are not yet valid. */
export function findValidityProblems({ names }: CertificateSelection, now: number): FileProblem[] {
  return [...names].flatMap(([{ file, certificate }, hostnames]) => {
    const { from, until } = certificate;
    const formatDate = (time: number): string => new Date(time).toISOString().slice(0, 10);
    const remedy = "renew the certificate; the agent loads the new file automatically";
    if (until <= now)
      return [
        {
          file,
          problem: `the certificate expired on ${formatDate(until)}, so clients reject it`,
          remedy,
          names: hostnames,
        },
      ];
    if (from > now) {
      return [
        { file, problem: `the certificate is not valid before ${formatDate(from)}`, remedy: "check this host's clock" },
      ];
    }
    if (until - now > Math.min(WARN_MS, (until - from) * WARN_SHARE)) return [];
    return [{ file, problem: `the certificate expires on ${formatDate(until)}`, remedy }];
  });
}
