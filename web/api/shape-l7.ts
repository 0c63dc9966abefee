// Response types for layer 7 routes and certificates. See shape.ts.

import type { Coverage, Hop, Links, OptionalLink, Problem, Rows, Verdict } from "./shape.ts";

/** A backend of the cluster's load balancers, or a labeled application that has none. */
export interface L7Row extends Verdict {
  readonly pool: string;
  readonly backend: string;
  /** `SERVICE.GROUP`, or the backend if it has no tasks. */
  readonly name: string;
  /** If false, `routes` has the requested hostnames, and `pool` and `backend` serve only as a key. */
  readonly isServed: boolean;
  /** The hostnames, paths and ports that route to the application. */
  readonly routes: readonly OptionalLink[];
  /** Number of working servers. */
  readonly ready: number;
  readonly servers: number;
  /** The nodes whose load balancers serve the application. */
  readonly nodes: Links;
  /** The certificate in the worst state among those of the hostnames. */
  readonly certificate?: Verdict & { readonly name: string };
}

export interface ServerRow extends Verdict {
  readonly address: string;
  readonly weight: number;
  readonly task: OptionalLink;
}

/** A label or setting that the load balancers on `nodes` cannot apply. */
export interface L7Problem {
  readonly object: string;
  readonly problem: string;
  readonly remedy: string;
  readonly nodes: Links;
}

export interface L7View extends Rows<L7Row> {
  /** The nodes that run a load balancer. */
  readonly balancers: Links;
  readonly coverage: Coverage;
  /** The problems that concern no application. */
  readonly problems: readonly L7Problem[];
}

/** The details of a hostname or an application. */
export interface L7RouteView extends Verdict {
  readonly findings: readonly Problem[];
  readonly problems: readonly L7Problem[];
  readonly coverage: Coverage;
  /** The trace of a request for the hostname through one node's load balancer. Omitted for an application. */
  readonly trace?: { readonly node: string; readonly hops: readonly Hop[] };
  readonly certificates: readonly CertificateRow[];
  readonly applications: readonly (L7Row & {
    readonly serverRows: readonly ServerRow[];
    /** The first few of `servers` workloads. */
    readonly workloads: readonly OptionalLink[];
  })[];
}

/** One hostname's certificate on the nodes on which it has this state. */
export interface CertificateRow extends Verdict {
  readonly key: string;
  /** Empty for an unusable file. */
  readonly name: string;
  /** `ACME`, a file name, or empty if the hostname has no certificate. */
  readonly source: string;
  /** The state without its cause. */
  readonly summary: string;
  /** Expiry time. */
  readonly until?: number;
  readonly renewAt?: number;
  readonly nodes: Links;
}

export interface CertificatesView extends Rows<CertificateRow> {
  readonly coverage: Coverage;
}
