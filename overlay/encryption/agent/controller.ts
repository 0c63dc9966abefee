import { HAS_PENDING_PROXY } from "../../../agent/contracts/packet-path.ts";
import type { Receipt } from "../../../cluster/definition/changes/operator-change.ts";
import type { EncryptionSetting } from "../../../cluster/definition/kinds/encryption.ts";
import { identityKind } from "../../../cluster/definition/kinds/identity.ts";
import { PeerKeys, type VerifiedKeys } from "../../../cluster/encryption/peer-keys.ts";
import { isInDcosMode } from "../../../cluster/membership/protocol.ts";
import { isMasqueraded } from "../../../cluster/nat/support.ts";
import type { NatPath } from "../../../cluster/networks/applied.ts";
import type { NodeEncryption } from "../../../facts/kinds/node.ts";
import { LIMIT } from "../../../facts/limit.ts";
import type { Snapshot } from "../../../facts/view.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import type { KeyRotation, KeyRotationRequest, ModeRequest } from "../api/encryption.ts";
import type { EncryptionInput, EncryptionProblem, EncryptionReport } from "../model.ts";
import type { EncryptionStatus, SettledPeers } from "../status.ts";
import { changeMode, findUnsupportedCluster, requireSupportedCluster } from "./change.ts";
import type { EncryptionContext } from "./context.ts";
import { OwnKey } from "./own-key.ts";
import { ROTATE_KEY, requestRotation, rotateOwnKey } from "./rotation.ts";
import { Settling } from "./settling.ts";
import { buildEncryptionStatus } from "./status.ts";
import { listUnencrypted } from "./unencrypted.ts";

const PROXY_POLL_MS = 100;
const NO_KEYS: VerifiedKeys = { accepted: new Map(), refused: new Map() };
const NO_PATHS: ReadonlyMap<string, NatPath> = new Map();

export interface ControllerInputs {
  readonly setting: () => EncryptionSetting;
  readonly report: () => EncryptionReport | undefined;
  readonly hostAddresses: () => readonly string[];
}

/** Supplies the data path with the mode and the verified keys, and publishes the result in the node fact. */
export class EncryptionController {
  readonly #context: EncryptionContext;
  readonly #inputs: ControllerInputs;
  /** Both are undefined if this node cannot take part: in a static cluster and in the DC/OS mode. */
  readonly #ownKey: OwnKey | undefined;
  readonly #peerKeys: PeerKeys | undefined;
  readonly #cancels: Cancel[] = [];
  #keys = NO_KEYS;
  #input: EncryptionInput | undefined;
  readonly #settling = new Settling();
  #isStopped = false;
  /** The mode of the previous call of `prepare`. */
  #mode: string | undefined;
  /** Set from a change to `required` until HAProxy has loaded it. */
  #cancelProxyWait: Cancel | undefined;

  constructor(context: EncryptionContext, inputs: ControllerInputs) {
    const { source } = context;
    this.#context = context;
    this.#inputs = inputs;
    if (source.tunnelKeys === undefined || findUnsupportedCluster(context) !== undefined) return;
    const ownKey = new OwnKey(context, source.tunnelKeys.identity, () => this.#updateAndNotify());
    this.#ownKey = ownKey;
    this.#peerKeys = new PeerKeys(source.tunnelKeys.identities);
    this.#cancels.push(
      source.definition.subscribe(identityKind, () => this.update()),
      source.rpc.handle(ROTATE_KEY, () => rotateOwnKey(context, ownKey, () => this.describe())),
    );
  }

  /** Applies the current mode. Loads or generates this node's key first, if the mode needs one. */
  async prepare(): Promise<void> {
    if (this.#inputs.setting().mode !== "off" && !this.#isStopped) await this.#ownKey?.load();
    const { mode } = this.#inputs.setting();
    const requiresEncryption = this.#ownKey !== undefined && mode === "required";
    this.#context.source.facts.view.setReach({ requiresEncryption });
    if (requiresEncryption && (this.#mode ?? mode) !== mode) this.#awaitProxy();
    this.#mode = mode;
    this.#updateAndNotify();
  }

  /** `encryption set` returns once all nodes announce `required`, so a node must send no plaintext by then. */
  #awaitProxy(): void {
    this.#cancelProxyWait?.();
    this.#cancelProxyWait = this.#context.clock.schedule(PROXY_POLL_MS, () => {
      if (HAS_PENDING_PROXY.read(this.#context.state) === true) return this.#awaitProxy();
      this.#cancelProxyWait = undefined;
      this.#updateAndNotify();
    });
  }

  #readReport(): EncryptionReport | undefined {
    const report = this.#inputs.report();
    return report?.mode === "required" && this.#cancelProxyWait ? { ...report, mode: "preferred" } : report;
  }

  input(): EncryptionInput | undefined {
    return this.#input;
  }

  update(): void {
    if (this.#refresh()) this.#context.notifyStateChanged();
  }

  status(): EncryptionStatus | undefined {
    return this.#isIdle() ? undefined : this.describe();
  }

  observe(): (EncryptionStatus & SettledPeers) | undefined {
    const status = this.#inputs.setting().mode === "off" ? undefined : this.describe();
    const peers = this.#settling.observe(status?.nodes ?? [], this.#context.clock.monotonic());
    return status && { ...status, ...peers };
  }

  describe(): EncryptionStatus {
    const inputs = {
      setting: this.#inputs.setting(),
      report: this.#readReport(),
      keys: this.#keys,
      problem: this.#findProblem(),
    };
    return buildEncryptionStatus(this.#context.source, inputs);
  }

  /** Like `describe`, but throws a NetError on a node that cannot take part while encryption is off. */
  inspect(): EncryptionStatus {
    if (this.#isIdle()) requireSupportedCluster(this.#context, "use tunnel encryption");
    return this.#describeFully();
  }

  async setMode(request: ModeRequest): Promise<EncryptionStatus & { readonly receipt: Receipt }> {
    const receipt = await changeMode(this.#context, this.describe(), request);
    return { ...(await this.#describeFully()), receipt };
  }

  rotate(request: KeyRotationRequest): Promise<KeyRotation> {
    return requestRotation(this.#context, this.describe(), request);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelProxyWait?.();
    for (const cancel of this.#cancels) cancel();
    await this.#ownKey?.stop();
  }

  /** Unlike `describe`, reads all tasks. */
  #describeFully(): EncryptionStatus {
    const status = this.describe();
    const { source } = this.#context;
    const cluster = source.current()?.cluster;
    if (status.mode === "off" || cluster === undefined) return status;
    return { ...status, unencrypted: listUnencrypted(source.facts.view.snapshot(), cluster, status.mode) };
  }

  #isIdle(): boolean {
    return this.#inputs.setting().mode === "off" && this.#inputs.report() === undefined;
  }

  #findProblem(): EncryptionProblem | undefined {
    if (this.#isIdle()) return undefined;
    return findUnsupportedCluster(this.#context) ?? this.#ownKey?.problem ?? this.#inputs.report()?.problem;
  }

  #updateAndNotify(): void {
    this.#refresh();
    this.#context.notifyStateChanged();
  }

  /** Returns true if the input has changed. */
  #refresh(): boolean {
    const { source } = this.#context;
    const ownKey = this.#ownKey;
    const { mode, port } = this.#inputs.setting();
    if (ownKey === undefined || this.#isStopped || (mode !== "off" && !ownKey.hasTriedLoading)) return false;
    source.publishFields({ encryption: this.#isIdle() ? undefined : this.#buildFactField(ownKey) });
    const { nodes } = source.facts.view.snapshot();
    const pins = source.definition.list(identityKind);
    const rotation = nodes.get(source.self.id)?.fact.body.keys?.rotation.id;
    this.#keys = this.#isIdle() ? NO_KEYS : this.#verifyKeys(nodes, source.current(), pins, rotation);
    const isOff = mode === "off";
    const input = isOff ? undefined : this.#buildInput(mode, port, ownKey.privateKey, this.#keys, source.nat?.paths());
    if (input === this.#input || Bun.deepEquals(input, this.#input)) return false;
    this.#input = input;
    return true;
  }

  /** Trust depends on the pins and on the latest secret rotation, so a change of either repeats the verification. */
  readonly #verifyKeys = memoLast(
    (
      nodes: Snapshot["nodes"],
      known: ReturnType<EncryptionContext["source"]["current"]>,
      _pins: object,
      _rotation: string | undefined,
    ) => this.#peerKeys?.verify(nodes, known?.cluster.nodes.map(({ name }) => name) ?? []) ?? NO_KEYS,
  );

  readonly #buildInput = memoLast(
    (
      mode: "preferred" | "required",
      port: number,
      privateKey: Uint8Array | undefined,
      keys: VerifiedKeys,
      paths: ReadonlyMap<string, NatPath> = NO_PATHS,
    ) => {
      const own = this.#context.source.nat?.own;
      const isPeer = ([node]: readonly [string, string]) => node !== this.#context.source.self.id;
      const peers = [...keys.accepted].filter(isPeer).map(([node, key]) => [node, Uint8Array.fromBase64(key)] as const);
      const refused = [...keys.refused].filter(isPeer);
      const revoked = refused.flatMap(([node, why]) => (why === "removed" ? node : []));
      // A missing pin proves nothing, because this node may not have received the cluster definition yet.
      const pins = this.#context.source.definition.list(identityKind);
      const distrusted = refused.flatMap(([node, why]) => (why !== "duplicate" && pins.has(node) ? node : []));
      return {
        mode,
        port,
        privateKey,
        peers: new Map(peers),
        revoked: new Set(revoked),
        distrusted: new Set(distrusted),
        ...((own !== undefined || paths.size > 0) && { nat: { isMasqueraded: isMasqueraded(own), paths } }),
      };
    },
  );

  #buildFactField(ownKey: OwnKey): NodeEncryption {
    const { source } = this.#context;
    const { nodes } = source.facts.view.snapshot();
    const report = this.#readReport();
    const problem = this.#findProblem()?.cause.slice(0, LIMIT.sentence);
    const unencrypted = [...(report?.peers ?? [])].flatMap(([id, { route, isAnswering }]) => {
      const node = nodes.get(id);
      const body = node?.liveness === "alive" ? node.fact.body : undefined;
      const isExpected = body !== undefined && !isInDcosMode(body) && body.encryption?.problem === undefined;
      const isSeparated = this.#input?.nat?.paths.get(id)?.kind === "separated";
      return isExpected &&
        !isSeparated &&
        this.#keys.refused.get(id) !== "removed" &&
        !(route === "wireguard" && isAnswering)
        ? id
        : [];
    });
    const isUsed = this.#inputs.setting().mode !== "off";
    const others = isUsed ? this.#inputs.hostAddresses().filter((each) => !source.self.addresses.includes(each)) : [];
    return {
      ...ownKey.signed,
      mode: report?.mode ?? "off",
      ...(report?.implementation && { implementation: report.implementation }),
      ...(problem && { problem }),
      ...(unencrypted.length > 0 && { unencrypted: unencrypted.sort().slice(0, LIMIT.unencryptedPeers) }),
      ...(others.length > 0 && { otherAddresses: others.slice(0, LIMIT.addresses) }),
    };
  }
}
