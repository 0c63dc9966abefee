import type { FileProblem } from "./identities.ts";

/** A certificate that is being served. */
export interface CertificateReport {
  /** The path relative to the certificate directory. */
  readonly file: string;
  readonly names: readonly string[];
  readonly fingerprint: string;
  /** The validity period, as Unix time in milliseconds. */
  readonly from: number;
  readonly until: number;
}

/** A hostname that cannot get an ACME certificate. */
export interface AcmeRefusal {
  readonly name: string;
  readonly said: string;
  readonly remedy: string;
}

/** A routed hostname that has no certificate, and for which the agent orders none. */
export interface UncoveredHostname {
  readonly name: string;
  readonly problem: string;
  readonly remedy: string;
  /** False if clients can use plain HTTP instead. */
  readonly requiresHttps: boolean;
  /** Set if a route refuses plain HTTP because it has a password. */
  readonly hasLogin?: true;
}

export interface AdminRouterProblem {
  readonly problem: string;
  /** Absent if the error has no specific fix. */
  readonly remedy?: string;
}

/** The TLS status of this node's load balancers. */
export interface TlsReport {
  readonly certificates: readonly CertificateReport[];
  readonly problems: readonly FileProblem[];
  /** The hostnames for which ACME issuance failed, with the errors. */
  readonly refusals: readonly AcmeRefusal[];
  /** Set while an error in the first load of the certificates keeps the load balancers from starting. */
  readonly startProblem?: string;
  /** Without ACME, lists only the hostnames that have a password and no trusted proxy. */
  readonly uncovered?: readonly UncoveredHostname[];
  /** The error that makes the masters unreachable through the `admin-router` pool, if any. */
  readonly adminRouter?: AdminRouterProblem;
}
