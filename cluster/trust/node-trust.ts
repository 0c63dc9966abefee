import type { NodeKeys } from "../../facts/kinds/node.ts";
import { LIMIT } from "../../facts/limit.ts";
import type { KeyRing } from "../../gossip/key.ts";
import type { Cancel } from "../../lib/clock.ts";
import { hasNoChanges } from "../../lib/collections/delta.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { WATCHFUL_REST_MS } from "../../lib/scheduling/rest.ts";
import type { Retries } from "../../lib/scheduling/retries.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { contactKind } from "../definition/kinds/contact.ts";
import { identityKind } from "../definition/kinds/identity.ts";
import { CatchUp } from "./catch-up.ts";
import { TrustCommands } from "./commands.ts";
import { Identities } from "./identities.ts";
import { findMember, findNewestRotation, findNodeBody, type Roster } from "./roster.ts";
import { excludesAll, nodeOfSubject, union } from "./rotation.ts";
import { type LivePeer, type RotatorOptions, SecretRotator } from "./rotator.ts";

const POLL_INTERVAL_MS = 1000;
/** Work that makes no progress for this long is reported in `status`. */
const STALL_MS = 15_000;
/**
 * A node's revocation can arrive before the secret rotation that excludes the node. If the rotation has not arrived
 * after this time, this node assumes that the initiating node has failed and starts a new rotation.
 */
const LOST_ROTATION_MS = 10_000;
const OPERATION = "complete the secret rotation or node removal";

export interface NodeTrustOptions
  extends Omit<RotatorOptions, "identities" | "livePeers" | "newestRotation" | "onChange"> {
  readonly publicKey: string;
  readonly member: Roster;
  readonly definition: ClusterDefinition;
  readonly retries: Retries;
  /** Applies changed secrets to gossip. */
  readonly useKeys: (keys: KeyRing) => void;
  /** Publishes the `keys` field of the node fact. */
  readonly advertise: (keys: NodeKeys) => void;
  /** Returns the number of packets so far that were encrypted with an unknown secret. */
  readonly foreignPackets: () => number;
  /** Releases the allocations and drops the facts of nodes that are not alive. */
  readonly forget: (nodes: readonly string[]) => Promise<void>;
  /** Called when the result of {@link NodeTrust.problem} changes. */
  readonly onProblem: () => void;
}

/**
 * Keeps this node's pinned identity key and cluster secrets current, and completes rotations and removals that any node
 * has started.
 */
export class NodeTrust {
  readonly identities: Identities;
  readonly commands: TrustCommands;
  readonly #options: NodeTrustOptions;
  readonly #rotator: SecretRotator;
  readonly #catchUp: CatchUp;
  readonly #cancels: Cancel[] = [];
  #controller: Controller | undefined;
  #isSecretFileStale = true;
  /** Monotonic time since which work has been pending without progress. */
  #pendingSince: number | undefined;
  #reportedProblem: string | undefined;

  constructor(options: NodeTrustOptions) {
    this.#options = options;
    const { member } = options;
    const identities = new Identities({
      ...options,
      lastSecretOf: (node) => findNodeBody(member, node)?.keys?.primary,
      describe: (node) => ({
        name: findNodeBody(member, node)?.name ?? "",
        address: findMember(member, node)?.address ?? "",
      }),
    });
    const rotator = new SecretRotator({
      ...options,
      identities,
      livePeers: () => this.#livePeers(),
      newestRotation: () => findNewestRotation(member.view.snapshot().nodes),
      onChange: () => this.#applyKeyring(),
    });
    this.identities = identities;
    this.#rotator = rotator;
    this.commands = new TrustCommands({ ...options, identities, rotator });
    this.#catchUp = new CatchUp({
      ...options,
      candidates: () => [
        ...identities.list("trusted").filter((node) => !member.isAlive(node)),
        ...rotator.peersBehind(),
      ],
      liveCount: () => this.#livePeers().length + 1,
      probe: (node) => void this.#probe(node),
    });
  }

  start(): void {
    const { member, definition, clock, random } = this.#options;
    this.#controller = startController(clock, {
      name: "trust",
      run: () => this.#reconcile(),
      triggers: (request) => [
        member.view.subscribe(({ nodes }) => {
          if (!hasNoChanges(nodes)) request();
        }),
        definition.subscribe(identityKind, (nodes) => {
          if (nodes.includes(member.id)) this.identities.clearRejection();
          request();
        }),
      ],
      pace: 600_000,
      minGapMs: 100,
      backoff: { first: 250, max: 5000 },
      random,
      onFailure: (error) => this.#reportPending(messageOf(error)),
    });
    this.#cancels.push(
      startController(clock, {
        name: "trust-check",
        pace: [POLL_INTERVAL_MS, WATCHFUL_REST_MS],
        isUnsettled: () => this.#pendingSince !== undefined,
        run: () => this.#poll(),
      }).cancel,
    );
  }

  /** Returns the `keys` field of this node's node fact. */
  advertisement(): NodeKeys {
    const { publicKey, keyring } = this.#options;
    const { generation, id } = keyring.rotation;
    return {
      identity: publicKey,
      rotation: { generation, id },
      primary: keyring.fingerprint(keyring.primary),
      accepted: keyring.fingerprints().slice(0, LIMIT.secrets),
    };
  }

  /** Returns a node's peer RPC endpoint. Throws a NetError if the node cannot be called. */
  endpointOf(node: string): string {
    const { member } = this.#options;
    const tried = `query node ${node}`;
    const endpoint = findMember(member, node)?.address ?? this.identities.pin(node)?.address;
    if (!endpoint) throw new NetError("unavailable", { tried, reason: "the node's address is unknown" });
    return endpoint;
  }

  /** Explains why the cluster rejects this node. Returns undefined if the node is trusted. */
  problem(): string | undefined {
    const rejection = this.commands.rejection();
    return rejection && `${rejection.reason}; ${rejection.remedy}`;
  }

  /** Rereads the secret files. Rejects and keeps the current secrets if a file is unusable. */
  reload(): Promise<void> {
    return this.#rotator.reload();
  }

  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    // A pass may be waiting for an unreachable peer, so wait only for changes to the keyring.
    this.#controller?.cancel();
    this.#controller = undefined;
    await this.#rotator.stop();
  }

  #poll(): void {
    const { log, onProblem } = this.#options;
    if (this.#pendingSince !== undefined) this.#controller?.request();
    if (this.identities.ownVerdict() !== "removed") this.#catchUp.poll();
    const problem = this.problem();
    if (problem === this.#reportedProblem) return;
    this.#reportedProblem = problem;
    if (problem !== undefined) log.error("this node is not trusted", { problem });
    onProblem();
  }

  async #reconcile(): Promise<void> {
    if (this.identities.ownVerdict() === "removed") return this.#reportPending(undefined);
    const { keyring, retries } = this.#options;
    this.identities.pinSelf();
    // A changed secret file can also be a mistake, or a copy of an automatic rotation that this node has yet to fetch.
    this.identities.renewOwnPin(
      (secret) =>
        this.#rotator.peersAhead().length === 0 && this.#livePeers().some(({ keys }) => keys?.primary === secret),
    );
    if (this.#isSecretFileStale) {
      this.#isSecretFileStale = false;
      await retries.attempt("update the cluster secret file", () => keyring.updateSecretFile());
    }
    await this.#rotator.advance();
    if (this.#controller === undefined) return;
    const pendingRemoval = await this.#completeRemovals();
    const awaited = [...this.#rotator.peersBehind(), ...this.#rotator.peersAhead()];
    if (awaited.length === 0) this.#reportPending(keyring.isRotating ? "waiting for the initial sync" : pendingRemoval);
    else this.#reportPending(`waiting for ${awaited.slice(0, 10).join(", ")}; run \`dcos-net secret ls\` for details`);
  }

  /** Advances the pending node removals. Returns a description of the remaining work, or undefined if there is none. */
  async #completeRemovals(): Promise<string | undefined> {
    const { member, definition, keyring, isSettled, forget } = this.#options;
    const { identities } = this;
    const subjects = union(
      keyring.rotation.removed,
      identities.list("removed").map((node) => identities.subject(node)),
    );
    // A new DC/OS host may have taken over the ID of a removed host.
    const removed = union(subjects.map(nodeOfSubject)).filter((node) => identities.check(node) === "removed");
    // Any node could do this work. The trusted live node with the lowest ID does it, only to avoid duplicate work.
    const precedesSelf = ({ id, keys }: LivePeer) =>
      id < member.id && keys !== undefined && this.identities.check(id, keys.identity) === "trusted";
    if (removed.length === 0 || this.#livePeers().some(precedesSelf)) return undefined;
    if (!isSettled()) return "waiting for the initial sync";
    for (const node of removed) {
      this.identities.revoke(node);
      definition.delete(contactKind, node);
    }
    if (this.#mayHaveSecret(subjects)) {
      if (this.#pendingMs() >= LOST_ROTATION_MS) await this.#rotator.exclude(subjects);
      return "a removed node may still have the current secret";
    }
    const remaining = this.commands.filterPresent(removed);
    const departed = remaining.filter((node) => !member.isAlive(node));
    if (departed.length > 0) await forget(departed);
    if (remaining.length === 0) return undefined;
    const advice = departed.length < remaining.length ? "; stop the agent on any removed host that still runs it" : "";
    return `waiting to release the addresses of ${remaining.join(", ")}${advice}`;
  }

  #mayHaveSecret(subjects: readonly string[]): boolean {
    const { keyring, definition } = this.#options;
    if (keyring.rotation.generation > 0) return !excludesAll(keyring.rotation, subjects);
    // A node that was restored from a backup knows old revocations, but not the rotations that followed them.
    const current = keyring.fingerprint(keyring.newest);
    return [...definition.list(identityKind).values()].some(
      (record) => record.state === "revoked" && record.exposed.includes(current),
    );
  }

  #pendingMs(): number {
    return this.#pendingSince === undefined ? 0 : this.#options.clock.monotonic() - this.#pendingSince;
  }

  #reportPending(problem: string | undefined): void {
    const { clock, retries } = this.#options;
    this.#pendingSince = problem === undefined ? undefined : (this.#pendingSince ?? clock.monotonic());
    retries.note(OPERATION, this.#pendingMs() >= STALL_MS ? problem : undefined);
  }

  async #probe(node: string): Promise<void> {
    try {
      await this.#rotator.fetchFrom(node);
    } catch (error) {
      this.#options.log.debug("secret not fetched from an absent node", { node, problem: messageOf(error) });
    }
  }

  #applyKeyring(): void {
    const { keyring, useKeys, advertise } = this.#options;
    useKeys(keyring.keys());
    advertise(this.advertisement());
    this.#isSecretFileStale = true;
    this.#pendingSince = undefined;
    this.#catchUp.resetBackoff();
    this.#controller?.request();
  }

  #livePeers(): LivePeer[] {
    const { member } = this.#options;
    return [...member.members()].flatMap(({ id, status }) => {
      return status === "alive" && id !== member.id ? [{ id, keys: findNodeBody(member, id)?.keys }] : [];
    });
  }
}
