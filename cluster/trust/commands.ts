import type { MemberStatus } from "../../gossip/membership.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import { isDcosNodeId } from "../allocation/dcos-id.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { identityKind } from "../definition/kinds/identity.ts";
import { heldAllocation, heldAllocations } from "../masters/records.ts";
import type { Identities, Verdict } from "./identities.ts";
import type { Keyring } from "./keyring.ts";
import { findNodeBody, type Roster } from "./roster.ts";
import { subjectOf, union } from "./rotation.ts";
import type { SecretRotator } from "./rotator.ts";

/** The body of `GET /v1/secrets`. Secrets appear only as fingerprints. */
export interface SecretReport {
  /** Number of the latest rotation. */
  readonly generation: number;
  readonly newest: string;
  /** True while this node still accepts a replaced secret. */
  readonly rotating: boolean;
  readonly nodes: readonly NodeSecrets[];
}

export interface NodeSecrets {
  readonly id: string;
  readonly hostname: string;
  readonly status: MemberStatus;
  readonly identity: Verdict;
  /** The pinned key. */
  readonly publicKey?: string;
  /** The secrets that the node last advertised. */
  readonly primary?: string;
  readonly accepted: readonly string[];
  /** True if the node has an overlay allocation. */
  readonly allocated: boolean;
}

export interface TrustCommandOptions {
  readonly publicKey: string;
  readonly member: Roster;
  readonly definition: ClusterDefinition;
  readonly keyring: Keyring;
  readonly identities: Identities;
  readonly rotator: SecretRotator;
  readonly isSettled: () => boolean;
}

/**
 * Operator commands. Each command stores its decision and returns; the nodes then complete the work in the background.
 */
export class TrustCommands {
  readonly #options: TrustCommandOptions;

  constructor(options: TrustCommandOptions) {
    this.#options = options;
  }

  report(): SecretReport {
    const { keyring } = this.#options;
    return {
      generation: keyring.rotation.generation,
      newest: keyring.fingerprint(keyring.newest),
      rotating: keyring.isRotating,
      nodes: this.#listNodes(),
    };
  }

  /** Explains why the cluster rejects this node. Returns undefined if the node is trusted. */
  rejection(): { readonly reason: string; readonly remedy: string } | undefined {
    const { identities, member, publicKey } = this.#options;
    return describeRejection(identities.ownVerdict(), member.id, publicKey);
  }

  /** Starts a rotation, unless one is in progress. */
  async rotate(): Promise<void> {
    await this.#prepareRotation("rotate the cluster secret");
    await this.#options.rotator.rotate();
  }

  /** Revokes a node's identity and starts a rotation that excludes the node, even if the node is serving. */
  async remove(node: string): Promise<void> {
    const { member, identities, rotator, definition } = this.#options;
    const tried = `remove node ${node}`;
    if (node === member.id) {
      throw new NetError("conflict", {
        tried,
        reason: "a node cannot remove itself",
        remedy: "run the command on another node",
      });
    }
    this.#findNode(node, tried);
    await this.#prepareRotation(tried, node);
    // A new DC/OS host may be running with a key that this node has not pinned yet.
    const advertised = findNodeBody(member, node)?.keys?.identity;
    await rotator.exclude(union([identities.subject(node)], advertised ? [subjectOf(node, advertised)] : []));
    identities.revoke(node);
    await definition.flush();
  }

  /** Pins a new key for a node that has lost its key file. */
  async trust(node: string, publicKey: string): Promise<void> {
    const { member, identities, definition } = this.#options;
    const tried = `trust the key of node ${node}`;
    this.#requireTrusted(tried);
    if (this.#findNode(node, tried).identity === "removed") {
      throw new NetError("conflict", {
        tried,
        reason: "the node was removed",
        remedy: `on that host, ${describeRejoin(node)}`,
      });
    }
    if (member.isAlive(node) && findNodeBody(member, node)?.keys?.identity !== publicKey) {
      const remedy = "copy the command from the output of `dcos-net status` on that node";
      throw new NetError("conflict", { tried, reason: "the node does not use this key", remedy });
    }
    definition.requireWritable(tried);
    identities.replace(node, publicKey);
    await definition.replicate();
  }

  /** Returns the secret for a joining host. Throws a NetError if the secret might not admit the host. */
  secretForJoin(): { readonly secret: string; readonly fingerprint: string } {
    const { keyring } = this.#options;
    const tried = "add the host to the cluster";
    const verdict = this.#options.identities.ownVerdict();
    if (verdict === "removed" || verdict === "unknown") {
      const reason = "the node that created the token is no longer a member of the cluster";
      throw new NetError("permission", { tried, reason, remedy: "create a token on another node" });
    }
    if (!keyring.isRotating) return { secret: keyring.primary, fingerprint: keyring.fingerprint(keyring.primary) };
    const remedy = "try again when `dcos-net secret ls` shows that the rotation is complete";
    throw new NetError("unavailable", { tried, reason: "the cluster secret is being rotated", remedy });
  }

  /** Returns the nodes that are still gossip members or still have an allocation that the cluster can release. */
  filterPresent(nodes: readonly string[]): string[] {
    const { member, definition } = this.#options;
    const members = new Set([...member.members()].map(({ id }) => id));
    // Mesos decides when the allocation of a DC/OS host ends.
    const isAllocated = (node: string) => !isDcosNodeId(node) && heldAllocation(definition, node) !== undefined;
    return nodes.filter((node) => members.has(node) || isAllocated(node));
  }

  /** Throws a NetError if a rotation would cut off any node other than `excluded`. */
  async #prepareRotation(tried: string, excluded?: string): Promise<void> {
    const { rotator, definition, isSettled } = this.#options;
    this.#requireTrusted(tried);
    definition.requireWritable(tried, excluded);
    if (!isSettled() || definition.syncState === "pending") {
      const reason = "this node has not completed its initial sync";
      throw new NetError("unavailable", { tried, reason, remedy: "try again in a few seconds" });
    }
    // The pin of a node that has just joined may not have arrived yet.
    if (this.#listNodes().some(({ identity, status }) => identity === "unknown" && status === "alive")) {
      await definition.replicate();
    }
    const untrusted = this.#listNodes().filter(
      ({ id, identity, status }) =>
        id !== excluded && status === "alive" && (identity === "mismatch" || identity === "unknown"),
    );
    if (untrusted.length > 0) {
      const reason = `the identity keys of these nodes are not pinned: ${nameNodes(untrusted)}`;
      throw new NetError("conflict", { tried, reason, remedy: "run `dcos-net status` on these nodes" });
    }
    const ahead = rotator.peersAhead().find((node) => node !== excluded);
    if (ahead !== undefined) await rotator.fetchFrom(ahead);
  }

  #requireTrusted(tried: string): void {
    const rejection = this.rejection();
    if (rejection !== undefined) throw new NetError("permission", { tried, ...rejection });
  }

  #findNode(node: string, tried: string): NodeSecrets {
    const found = this.#listNodes().find(({ id }) => id === node);
    if (found !== undefined) return found;
    throw new NetError("not-found", {
      tried,
      reason: "no node has this ID",
      remedy: "run `dcos-net secret ls` to list the IDs",
    });
  }

  #listNodes(): NodeSecrets[] {
    const { member, definition, identities } = this.#options;
    const statuses = new Map([...member.members()].map(({ id, status }) => [id, status]));
    const records = definition.list(identityKind);
    const allocated = new Set(heldAllocations(definition).map(({ id }) => id));
    const ids = union([...statuses.keys()], [...records.keys()], [...allocated]);
    return ids.sort().map((id) => {
      const body = findNodeBody(member, id);
      const pinned = identities.check(id, body?.keys?.identity);
      const isLockedOut = pinned === "trusted" && !member.isAlive(id) && identities.missedManualChange(id);
      const pin = identities.pin(id);
      return {
        id,
        hostname: body?.name ?? records.get(id)?.name ?? "",
        status: statuses.get(id) ?? "forgotten",
        identity: isLockedOut ? "unknown" : pinned,
        ...(pin && { publicKey: pin.publicKey }),
        ...(body?.keys && { primary: body.keys.primary }),
        accepted: body?.keys?.accepted ?? [],
        allocated: allocated.has(id),
      };
    });
  }
}

const REJOIN = "run `dcos-net leave --force`, then `dcos-net join ADDRESS` with a new token";
const REJOIN_DCOS =
  "run `dcos-net migrate undo`, delete the state directory, copy the current secret file, and run `dcos-net migrate apply`";

export function describeRejoin(node: string): string {
  return isDcosNodeId(node) ? REJOIN_DCOS : REJOIN;
}

/** Mesos manages the subnets of a DC/OS host, so a removal does not disconnect its containers. */
export function describeLiveRemoval(node: string): string {
  return isDcosNodeId(node)
    ? "decommission the host in DC/OS and shut it down first, or use --force to revoke its key now"
    : "run `dcos-net leave` on that node first, or use --force to disconnect its containers";
}

export const REMOVAL_NOTICE = {
  reason: "this node was removed from the cluster with `dcos-net node remove`",
  remedy: `to rejoin, ${REJOIN}`,
};

/** Explains the cluster's verdict on this node. */
function describeRejection(verdict: Verdict, node: string, publicKey: string) {
  switch (verdict) {
    case "trusted":
      return undefined;
    case "removed":
      return { ...REMOVAL_NOTICE, remedy: `to rejoin, ${describeRejoin(node)}` };
    case "unknown":
      return {
        reason:
          "the cluster has rotated its secret and does not trust this node: the host was removed, missed a manual rotation, or joined with an outdated secret",
        remedy: `after a manual rotation, copy the current secret file and reload the agent; otherwise, to rejoin, ${describeRejoin(node)}`,
      };
    case "mismatch":
      return {
        reason: "this node's identity key differs from the key that the cluster has pinned",
        remedy: `restore identity.pem in the state directory and restart the agent, or run this on another node: dcos-net node trust ${node} ${publicKey}`,
      };
  }
}

export function nameNodes(nodes: readonly NodeSecrets[]): string {
  return formatList(nodes.map(displayName));
}

/** A node that has left or was forgotten is shown by ID, because its host may have rejoined under the same name. */
function displayName({ id, hostname, status }: NodeSecrets): string {
  return status === "left" || status === "forgotten" ? id : hostname || id;
}
