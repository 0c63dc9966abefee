import type { MemberRecord } from "./member.ts";
import type { MemberStatus } from "./membership.ts";
import type { ValueChange } from "./replica.ts";

/** Events that a node emits to the application. */
export type GossipEvent =
  | { readonly type: "member"; readonly record: MemberRecord; readonly status: MemberStatus }
  | { readonly type: "facts"; readonly owner: string; readonly changes: readonly ValueChange[] }
  /** An owner's visible facts are now from this generation of its log. Follows the `facts` event, if there is one. */
  | { readonly type: "generation"; readonly owner: string; readonly generation: number }
  /** A member or its facts were rejected because they exceed a limit. */
  | { readonly type: "refused"; readonly owner: string; readonly reason: string }
  /** Another node uses this node's name. */
  | { readonly type: "conflict"; readonly address: string }
  /** Another node had this node's name first, so this node has stopped gossiping. */
  | { readonly type: "displaced"; readonly address: string };
