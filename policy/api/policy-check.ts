import type { Decision } from "../model.ts";

export interface CheckQuery {
  readonly from: string;
  readonly to: string;
  readonly port: string;
}

export interface CheckedEnd {
  readonly kind: "workload" | "node" | "external";
  /** A workload's `NAME.FRAMEWORK`, a node's name or an address. */
  readonly name: string;
  /** A workload's `SERVICE.GROUP`, for display. */
  readonly service?: string;
  readonly address: string;
}

/** The verdict for one client address and one server address. */
export interface CheckedPath {
  readonly client: CheckedEnd;
  /** For a virtual IP or a published port, the server and the port are those after translation. */
  readonly server: CheckedEnd;
  readonly port: string;
  /** True if both directions allow the connection and no network blocks it. */
  readonly allowed: boolean;
  readonly egress: Decision & { readonly explanation: string };
  readonly ingress: Decision & { readonly explanation: string };
  /** Set if an isolated, closed or internal network blocks the connection, which no policy can allow. */
  readonly network?: { readonly cause: string; readonly remedy: string };
  /** Reasons why real traffic can differ from the verdict. */
  readonly warnings: readonly string[];
}

/** The response of `GET /v1/policy/check`. */
export interface CheckBody {
  readonly result: "allowed" | "refused" | "mixed";
  readonly paths: readonly CheckedPath[];
  /** The number of clients and servers that match but were not checked. */
  readonly omitted: number;
  /** Set if `from` or `to` also names services that were not checked, because another meaning takes precedence. */
  readonly otherServices?: readonly { readonly word: string; readonly services: readonly string[] }[];
}
