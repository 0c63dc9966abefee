import { subjectsOf } from "../../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { formatList } from "../../../lib/log.ts";
import type { TlsReport } from "../../tls/report.ts";

const MAX_SUBJECTS = 20;

export interface TlsObservations {
  readonly tls?: Omit<TlsReport, "certificates">;
}

/** Rules for the certificates that layer 7 load balancers serve. */
export const CERTIFICATE_RULES: readonly DiagnosisRule<TlsObservations>[] = [
  {
    kind: "certificate",
    severity: "degraded",
    area: "application",
    *find({ tls }) {
      for (const { file, problem, remedy, names = [], isNotice } of tls?.problems ?? []) {
        const subjects = [...subjectsOf("certificate", file), ...subjectsOf("hostname", ...names)];
        const found = { object: `certificate ${file}`, cause: problem, remedy, subjects };
        if (isNotice === true) yield { ...found, severity: "notice" };
        else if (names.length === 0) yield found;
        else
          yield {
            ...found,
            severity: "failing",
            impact: `browsers reject connections to ${names.slice(0, 5).join(", ")}`,
          };
      }
    },
  },
  {
    kind: "certificate-refused",
    severity: "degraded",
    area: "application",
    *find({ tls }) {
      for (const { name, said: reason, remedy } of tls?.refusals ?? []) {
        yield {
          object: `certificate for ${name}`,
          subjects: subjectsOf("hostname", name),
          cause: `ACME issuance failed: ${reason}`,
          remedy,
        };
      }
    },
  },
  {
    kind: "certificate-missing",
    severity: "notice",
    area: "application",
    *find({ tls }) {
      const groups = Map.groupBy(tls?.uncovered ?? [], ({ problem, requiresHttps }) => `${requiresHttps} ${problem}`);
      for (const [first, ...others] of groups.values()) {
        if (first === undefined) continue;
        const names = [first, ...others].map(({ name }) => name);
        const found = { object: `certificate for ${formatList(names, 5)}`, cause: first.problem, remedy: first.remedy };
        const subjects = subjectsOf("hostname", ...names.slice(0, MAX_SUBJECTS));
        yield { ...found, subjects, ...(first.requiresHttps && { severity: "degraded" }) };
      }
    },
  },
  {
    kind: "admin-router",
    severity: "failing",
    isOwnFailure: true,
    *find({ tls }) {
      if (tls?.adminRouter === undefined) return;
      yield {
        object: "pool admin-router",
        cause: tls.adminRouter.problem,
        remedy:
          tls.adminRouter.remedy ??
          "check the Admin Router settings against docs/mesos/load-balancers.md: `dcos-net config show`",
        impact: "the masters are unreachable through this node",
      };
    },
  },
];
