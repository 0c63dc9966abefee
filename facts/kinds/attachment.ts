import { type Identity, identityShape } from "../../inventory/identity.ts";
import { ipText, list, matching, maybe, object, text } from "../../lib/formats/shape.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/**
 * The identity of a container that has overlay addresses, but neither a task nor an endpoint. Published only while a
 * network policy exists. Key: the ID. Owner: the container's node.
 */
export interface AttachmentFact extends FactHead {
  readonly kind: "attachment";
  readonly body: AttachmentBody;
}

export interface AttachmentBody {
  /** The CNI container ID or the Docker endpoint ID. */
  readonly id: string;
  readonly framework: string;
  readonly name: string;
  /** Canonical addresses. */
  readonly addresses: readonly string[];
  readonly identity?: Identity;
}

export const attachments: KindDefinition<AttachmentFact> = {
  kind: "attachment",
  order: 10,
  isWrapped: true,
  body: object<AttachmentBody>({
    id: matching(/^[\w.-]+$/, "a container ID of letters, digits, '.', '_' and '-'", 253),
    framework: text(LIMIT.text),
    name: text(LIMIT.text),
    addresses: list(ipText, LIMIT.addresses, 1),
    identity: maybe(identityShape),
  }),
  keyOf: ({ id }) => id,
};
