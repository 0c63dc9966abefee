import type { Backend, Frontend, FrontendTls } from "../pool.ts";
import type { LabelProblem } from "./port.ts";

// The certificates of a service port.

/** marathon-lb's container always has this file. If the operator has none, the name means the default certificates. */
const DEFAULT_FILE = "cert.pem";
/** Stands for the HTTPS port's certificate list until the pool is assembled. */
const SHARED_LIST = "";

export interface CertificateSource {
  /** Resolves a file name to an absolute path. Returns undefined if the file does not exist. */
  readonly certificate: (name: string) => string | undefined;
  readonly isStandalone: boolean;
}

/** Returns undefined for a plaintext port. Reports a missing file, which closes the port. */
export function resolveCertificates(
  files: readonly string[],
  { certificate: findPath, isStandalone }: CertificateSource,
  label: string,
  report: (problem: LabelProblem) => void,
): FrontendTls | undefined {
  if (files.length === 0) return undefined;
  const missing = files.filter((file) => findPath(file) === undefined);
  for (const file of missing.filter((each) => each !== DEFAULT_FILE)) {
    const remedy = isStandalone
      ? "add the file to --ssl-certs"
      : "add the certificate to the l7_certificates directory";
    report({ label, problem: `refers to the missing certificate ${file}`, remedy, closes: true });
  }
  const certificates = files.flatMap((file) => findPath(file) ?? []);
  return { certificates, ...(missing.length > 0 && { list: SHARED_LIST }) };
}

/**
 * Adds the default certificates and the client CA to a service port that needs them. Returns undefined if the port
 * needs default certificates and there are none.
 */
export function withSharedTls(frontend: Frontend, { http }: Backend, shared: FrontendTls = {}): Frontend | undefined {
  if (frontend.tls === undefined) return frontend;
  const { list, clientAuthorities, revision } = shared;
  const needsList = frontend.tls.list === SHARED_LIST;
  const verifies = http?.clientCertificate === true && clientAuthorities !== undefined;
  if (needsList && list === undefined) return undefined;
  const tls: FrontendTls = {
    ...frontend.tls,
    ...(needsList && list !== undefined && { list }),
    ...(verifies && { clientAuthorities }),
    ...((needsList || verifies) && revision !== undefined && { revision }),
  };
  return { ...frontend, tls };
}
