import type { Row } from "../row.ts";

export interface TlsObservations {
  readonly tls?: TlsSeen;
}

/** What is wrong with the certificates of balancers of layer 7. */
export interface TlsSeen {
  /** `names`: host names whose clients are turned away by it. */
  readonly problems: readonly {
    readonly file: string;
    readonly problem: string;
    readonly remedy: string;
    readonly names?: readonly string[];
  }[];
  /** Host names for which an ACME server gave none. */
  readonly refusals: readonly { readonly name: string; readonly said: string }[];
  /** Why the masters can't be reached through the pool `admin-router`. */
  readonly adminRouter?: string;
}

/** Certificates that balancers of layer 7 show to clients. */
export const CERTIFICATE_ROWS: readonly Row<TlsObservations>[] = [
  {
    kind: "certificate",
    severity: "degraded",
    *find({ tls }) {
      for (const { file, problem, remedy, names = [] } of tls?.problems ?? []) {
        const found = { object: `certificate ${file}`, cause: problem, remedy };
        if (names.length === 0) yield found;
        else yield { ...found, severity: "failing", impact: `browsers refuse ${names.slice(0, 5).join(", ")}` };
      }
    },
  },
  {
    kind: "certificate-refused",
    severity: "degraded",
    *find({ tls }) {
      for (const { name, said } of tls?.refusals ?? []) {
        yield {
          object: `certificate for ${name}`,
          cause: `the ACME server gives none: ${said}`,
          remedy: `let http://${name} lead to port 80 of the balancers, from the internet too; it is tried again by itself`,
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
        remedy: "compare its settings with docs/l7-tls.md: `dcos-net config show`",
        impact: "nobody reaches the masters through this node",
      };
    },
  },
];
