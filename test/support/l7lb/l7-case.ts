import type { MarathonApp } from "../../../inventory/adapters/mesos/marathon-apps.ts";
import type { PoolProblem } from "../../../l7lb/report.ts";

/** A request and its responses in the format of the marathon-lb recordings. Their README describes the fields. */
export interface L7Request {
  readonly port: number;
  /** Null sends an HTTP/1.0 request without a Host header. */
  readonly host: string | null;
  readonly path: string;
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly credentials?: string;
  /** Address of the client. */
  readonly from?: string;
  readonly tls?: boolean;
  readonly sni?: string | null;
  readonly answer?: L7Answer;
  readonly answers?: readonly L7Answer[];
}

export interface L7Answer {
  readonly status?: number;
  readonly location?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** The files that contain the served certificate. */
  readonly certificate?: string;
  readonly app?: string | readonly string[];
  readonly servers?: readonly string[];
  readonly seen?: { readonly path: string; readonly headers: Readonly<Record<string, unknown>> };
  readonly error?: string;
}

export interface L7Case {
  readonly name: string;
  readonly about: string;
  readonly arguments: readonly string[];
  readonly certificates?: Readonly<Record<string, readonly string[]>>;
  readonly server_answers?: Readonly<Record<string, "refuses" | Readonly<Record<string, number>>>>;
  readonly wait_seconds?: number;
  /** The operator's templates. If set, the load balancer follows the standalone command's defaults. */
  readonly templates?: Readonly<Record<string, string>>;
  /** Applications and their tasks in Marathon's format. */
  readonly apps: readonly MarathonApp[];
  readonly requests: readonly L7Request[];
}

/** The result of a case: the distinct responses to each request, and the reported label problems. */
export interface L7Result {
  readonly answers: readonly (readonly L7Answer[])[];
  readonly problems: readonly PoolProblem[];
}
