import type { FileProblem } from "./identities.ts";

/** A certificate that is being served. */
export interface CertificateReport {
  /** The path relative to the certificate directory. */
  readonly file: string;
  readonly names: readonly string[];
  /** The expiry as Unix time in milliseconds. */
  readonly until: number;
}

/** A hostname that cannot get an ACME certificate. */
export interface AcmeRefusal {
  readonly name: string;
  readonly said: string;
  readonly remedy: string;
}

/** The TLS status of this node's load balancers. */
export interface TlsReport {
  readonly certificates: readonly CertificateReport[];
  readonly problems: readonly FileProblem[];
  /** The hostnames for which ACME issuance failed, with the errors. */
  readonly refusals: readonly AcmeRefusal[];
  /** The error that makes the masters unreachable through the `admin-router` pool, if any. */
  readonly adminRouter?: string;
}
