import { label } from "../../inventory/task-shape.ts";
import { flag, matching, maybe, object, text, textSet } from "../../lib/formats/shape.ts";
import { natural, positive } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/**
 * The state of an ACME (RFC 8555) certificate on one load balancer. Key: the hostname. Never contains private keys,
 * which load balancers exchange directly.
 */
export interface CertificateFact extends FactHead {
  readonly kind: "certificate";
  readonly body: CertificateBody;
}

export interface CertificateBody {
  /** Hostname. */
  readonly name: string;
  /** Hostname of the ACME server. Distinguishes staging certificates from production certificates. */
  readonly server: string;
  /** A hash of the directory URL, because one host can run several CAs. Absent in some saved snapshots. */
  readonly directory?: string;
  /** Start of the pending order, as Unix time in milliseconds. The name is part of the API. */
  readonly asking?: number;
  /** Public challenge responses (`<token>.<thumbprint>`) that every load balancer serves. */
  readonly answers?: readonly string[];
  /** The certificate that this node holds. */
  readonly has?: IssuedCertificate;
  /** The last failed order of this node. */
  readonly refusal?: CertificateFailure;
}

/** A certificate that other nodes can fetch from this node, along with its private key. */
export interface IssuedCertificate {
  /** SHA-1 fingerprint in uppercase hexadecimal. */
  readonly fingerprint: string;
  /** Validity period, as Unix time in milliseconds. */
  readonly from: number;
  readonly until: number;
  /** The generation of the hostname's renewal record when the certificate was issued. Absent means 0. */
  readonly generation?: number;
}

export interface CertificateFailure {
  /** The reason the order failed. The name is part of the API. */
  readonly said: string;
  /** Number of consecutive failures. */
  readonly times: number;
  /** Earliest retry, as Unix time in milliseconds. */
  readonly until: number;
  /** The class of the failure, such as `rate-limit`. Absent in some saved snapshots. */
  readonly cause?: string;
  /** True if the CA may have issued the certificate, and only this node can download it. */
  readonly resumable?: boolean;
  /** The generation of the hostname's renewal record when the order started. Absent means 0. */
  readonly generation?: number;
  /** Number of backoffs that a working challenge URL has ended early. */
  readonly earlyRetries?: number;
  /** The time from which a working challenge URL ends this backoff, as Unix time in milliseconds. */
  readonly earlyFrom?: number;
}

const certificateBody = object<CertificateBody>({
  name: matching(/^[a-z0-9_-]+(\.[a-z0-9_-]+)*$/, "a lowercase hostname", 253),
  server: label,
  directory: maybe(label),
  asking: maybe(natural),
  answers: maybe(textSet(matching(/^[\w-]+\.[\w-]+$/, "a token and a thumbprint", LIMIT.text), LIMIT.answers)),
  has: maybe(
    object<IssuedCertificate>({
      fingerprint: matching(/^[0-9A-F]{40}$/, "40 hexadecimal digits", 40),
      from: natural,
      until: natural,
      generation: maybe(natural),
    }),
  ),
  refusal: maybe(
    object<CertificateFailure>({
      said: text(LIMIT.sentence),
      times: positive,
      until: natural,
      cause: maybe(label),
      resumable: maybe(flag),
      generation: maybe(natural),
      earlyRetries: maybe(natural),
      earlyFrom: maybe(natural),
    }),
  ),
});

export const certificates: KindDefinition<CertificateFact> = {
  kind: "certificate",
  order: 7,
  body: certificateBody,
  keyOf: ({ name }) => name,
};
