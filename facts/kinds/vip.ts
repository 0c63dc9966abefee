import { ipText, matching, object } from "../../lib/shape.ts";
import { natural } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";
import { vipKey } from "../vip-key.ts";

/** The address that a named virtual IP has, as a node says that hosts a backend of it. Key: `<family>/<name>`. All
 *  nodes compute the addresses from these claims, so that a name has the same address everywhere. */
export interface VipFact extends FactHead {
  readonly kind: "vip";
  readonly body: VipBody;
}

export interface VipBody {
  /** The name in DNS before the zone: `app.marathon`. */
  readonly name: string;
  /** IPv4 or IPv6 address in canonical text. */
  readonly address: string;
  /** Wall clock of the node that claimed it first, milliseconds since 1970; nodes that join the claim keep it. */
  readonly since: number;
}

const vipName = matching(
  /^[a-z0-9-]+(\.[a-z0-9-]+)*$/,
  "lower case labels joined by dots, such as app.marathon",
  LIMIT.vipName,
);
const vipBody = object<VipBody>({ name: vipName, address: ipText, since: natural });

export const vips: KindDefinition<VipFact> = {
  kind: "vip",
  order: 5,
  body: vipBody,
  keyOf: vipKey,
};
