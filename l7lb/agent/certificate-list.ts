import { explainOmission } from "../acme/names.ts";
import type { LocalCertificate } from "../api/certificate-query.ts";
import type { Pool } from "../pool.ts";
import { findHttpsFrontend } from "../routes.ts";
import { ACME_PREFIX } from "../tls/choice.ts";
import type { FileProblem } from "../tls/identities.ts";
import type { CertificateReport, UncoveredHostname } from "../tls/report.ts";
import type { CertificateStore } from "../tls/store.ts";
import type { RunningAcme } from "./acme.ts";

const ACME_DISABLED = {
  problem: "no certificate is installed, and ACME is disabled",
  remedy: "to serve HTTPS, install your own certificate, or run `dcos-net publish --acme letsencrypt`",
};

/** Finds the hostnames for which the shared HTTPS port neither has nor will get a certificate. */
export function findUncovered(
  { frontends, routes, backends }: Pool,
  store: Pick<CertificateStore, "covers">,
  acme: Pick<RunningAcme, "isNeeded"> | undefined,
): UncoveredHostname[] {
  if (findHttpsFrontend(frontends) === undefined) return [];
  return [...Map.groupBy(routes, ({ host }) => host)].flatMap(([name, group]) => {
    if (name === "*" || acme?.isNeeded(name) || store.covers(name)) return [];
    const requiresHttps = group.some(({ backend }) => {
      const { redirectToHttps, clientCertificate } = backends.get(backend)?.http ?? {};
      return redirectToHttps === true || clientCertificate === true;
    });
    const { problem, remedy } = acme === undefined ? ACME_DISABLED : explainOmission(name);
    if (!group.some(({ backend }) => backends.get(backend)?.http?.hidesLogin))
      return { name, requiresHttps, problem, remedy };
    return {
      name,
      requiresHttps: true,
      hasLogin: true,
      problem: `${problem}; the password of the AUTH label is not requested over plain HTTP`,
      remedy: `${remedy}; or allow plain HTTP with the label REDIRECT_TO_HTTPS=false`,
    };
  });
}

/** Describes the supplied files, and the hostnames without a certificate. */
export function* listLocalCertificates(
  served: readonly CertificateReport[],
  problems: readonly FileProblem[],
  uncovered: readonly UncoveredHostname[],
): Generator<LocalCertificate> {
  const errors = problems.filter(({ isNotice }) => isNotice !== true);
  const failures = new Map(errors.map(({ file, problem, remedy }) => [file, { problem, remedy }]));
  for (const { names, ...report } of served) {
    const failure = failures.get(report.file);
    failures.delete(report.file);
    if (report.file.startsWith(ACME_PREFIX)) continue;
    for (const name of names.length === 0 ? ["*"] : names) {
      yield { name, source: "file", state: failure === undefined ? "valid" : "failed", ...report, ...failure };
    }
  }
  for (const [file, failure] of failures) yield { name: "", source: "file", state: "failed", file, ...failure };
  for (const { name, problem, remedy, requiresHttps } of uncovered)
    yield { name, source: "none", state: "missing", problem, remedy, ...(requiresHttps && { requiresHttps }) };
}
