import { matching, maybe, object, text, textSet } from "../../lib/shape.ts";
import { natural, positive } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";
import { label } from "../task-shape.ts";

/** How a balancer stands with a certificate that it wants of an ACME server (RFC 8555). Keys are never in it: balancers
 *  hand them on by themselves. Key: the host name. */
export interface CertificateFact extends FactHead {
  readonly kind: "certificate";
  readonly body: CertificateBody;
}

export interface CertificateBody {
  /** Host name. */
  readonly name: string;
  /** Host name of the ACME server: certificates of a test server are no good for others. */
  readonly server: string;
  /** Set while this node asks the server for one: wall clock when it began, milliseconds since 1970. */
  readonly asking?: number;
  /** What every balancer answers to the server's challenges: token, `.` and thumbprint. All of it is public. */
  readonly answers?: readonly string[];
  readonly has?: CertificateInHand;
  readonly refusal?: CertificateRefusal;
}

/** A certificate that others can get of this node, with its key. */
export interface CertificateInHand {
  /** SHA-1 of it, upper-case hexadecimal. */
  readonly fingerprint: string;
  /** Its life, milliseconds since 1970. */
  readonly from: number;
  readonly until: number;
}

export interface CertificateRefusal {
  /** Why the server gave none. */
  readonly said: string;
  /** Refusals in a row. */
  readonly times: number;
  /** No balancer asks before, milliseconds since 1970. */
  readonly until: number;
}

const certificateBody = object<CertificateBody>({
  name: matching(/^[a-z0-9_-]+(\.[a-z0-9_-]+)*$/, "a host name in lower letters", 253),
  server: label,
  asking: maybe(natural),
  answers: maybe(textSet(matching(/^[\w-]+\.[\w-]+$/, "a token and a thumbprint", LIMIT.text), LIMIT.answers)),
  has: maybe(
    object<CertificateInHand>({
      fingerprint: matching(/^[0-9A-F]{40}$/, "40 hexadecimal digits", 40),
      from: natural,
      until: natural,
    }),
  ),
  refusal: maybe(object<CertificateRefusal>({ said: text(LIMIT.sentence), times: positive, until: natural })),
});

export const certificates: KindDefinition<CertificateFact> = {
  kind: "certificate",
  order: 7,
  body: certificateBody,
  keyOf: ({ name }) => name,
};
