import { type Identity, identityShape } from "../../inventory/identity.ts";
import { ipText, list, matching, maybe, object, text } from "../../lib/formats/shape.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/**
 * A container with overlay addresses that neither a task nor an endpoint lists. Key: the ID. Owner: the container's
 * node.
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
  /** Absent if they equal `framework` and `name`, and in some saved snapshots. */
  readonly group?: string;
  readonly service?: string;
  /** Absent if `framework` implies it. */
  readonly runtime?: string;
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
    group: maybe(text(LIMIT.text)),
    service: maybe(text(LIMIT.text)),
    runtime: maybe(text(LIMIT.word)),
  }),
  keyOf: ({ id }) => id,
};
