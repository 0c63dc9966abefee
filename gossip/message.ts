import type { MemberRecord } from "./member.ts";
import type { Delta } from "./owner-log.ts";
import type { Root } from "./summary.ts";

/** A position in an owner's log. A node at this position has all writes of `generation` up to `version`. */
export interface Position {
  readonly owner: string;
  readonly generation: number;
  readonly version: number;
  /**
   * The node does not need tombstones up to this version, because its copy of the log never contained the deleted
   * facts.
   */
  readonly base: number;
}

/** A part of a bucket that a digest lists completely. */
export interface Coverage {
  readonly bucket: number;
  readonly part: number;
  readonly parts: number;
}

/** The sender's member record and log position for one node. */
export interface DigestEntry {
  readonly record: MemberRecord;
  /** How long the member has been absent, or 0 if it is present. */
  readonly absentSeconds: number;
  /** Generation of the member's log, or 0 if the sender has none of its facts. */
  readonly generation: number;
  readonly version: number;
}

export type Message =
  /** Direct probe. `target` is the expected node name, or empty if only the address is known. */
  | { readonly type: "ping"; readonly sequence: number; readonly target: string; readonly root: Root }
  | { readonly type: "ack"; readonly sequence: number; readonly root: Root }
  /** Requests an indirect probe after a direct probe timed out. */
  | { readonly type: "ping-request"; readonly sequence: number; readonly target: string; readonly address: string }
  /** Reports a failed indirect probe, which also shows that the helper is reachable. */
  | { readonly type: "nack"; readonly sequence: number }
  /** Membership update. `by` names the node that reported the member suspect or dead, and is otherwise empty. */
  | { readonly type: "member"; readonly record: MemberRecord; readonly by: string }
  | { readonly type: "delta"; readonly delta: Delta }
  /** Announces an update that is too large to push. */
  | { readonly type: "news"; readonly position: Position }
  /** The sender's bucket hashes, sent when the root hashes differ. */
  | { readonly type: "buckets"; readonly hashes: Uint32Array }
  /** The sender's state for a set of nodes. If `reply` is set, the receiver returns any newer entries. */
  | {
      readonly type: "digest";
      readonly cover: readonly Coverage[];
      readonly entries: readonly DigestEntry[];
      readonly reply: boolean;
    }
  /** Requests the log entries after these positions. */
  | { readonly type: "request"; readonly wants: readonly Position[] }
  /** Ends the response to a request. `more` is set if the response was truncated. */
  | { readonly type: "end"; readonly more: boolean }
  /** Resolves a name conflict. `since` is when the sender took the name, as Unix time in milliseconds. */
  | { readonly type: "claim"; readonly since: number };

/** The payload of one datagram or stream frame. */
export interface Packet {
  /** The sender's own record, always in the alive state. */
  readonly sender: MemberRecord;
  readonly messages: readonly Message[];
  /** Set in a received packet if the sender cannot read this node's packets. */
  readonly isOutdated?: boolean;
}

/** Datagrams are small and can be lost, duplicated or reordered. Streams are reliable and ordered. */
export type Via = "datagram" | "stream";

/** A packet to be sent. */
export interface Outgoing {
  readonly via: Via;
  readonly to: string;
  readonly packet: Packet;
  /** The encoded size in bytes, before encryption. */
  readonly size: number;
}
