import { subjectsOf } from "../../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import type { TlsReport } from "../../tls/report.ts";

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
    kind: "admin-router",
    severity: "failing",
    *find({ tls }) {
      if (tls?.adminRouter === undefined) return;
      yield {
        object: "pool admin-router",
        cause: tls.adminRouter,
        remedy: "check the Admin Router settings against docs/guides/services/l7-tls.md: `dcos-net config show`",
        impact: "the masters are unreachable through this node",
      };
    },
  },
];
