import { REQUIRES_ENCRYPTION } from "../../../agent/contracts/packet-path.ts";
import type { RunningFeature } from "../../../agent/feature.ts";
import type { SlotValues } from "../../../agent/http/state-slot.ts";
import {
  ENCRYPTION_KEY,
  ENCRYPTION_OFF,
  type EncryptionSetting,
  encryptionKind,
} from "../../../cluster/definition/kinds/encryption.ts";
import { anonymousRecord } from "../../../cluster/definition/record.ts";
import { readSavedEncryption, saveEncryption } from "../../../cluster/encryption/saved-mode.ts";
import { createHostAddressLister } from "../../../cluster/membership/own-address.ts";
import { currentAddresses } from "../../../kernel/listings.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { memoUntilChange } from "../../../lib/collections/memo.ts";
import { messageOf } from "../../../lib/error.ts";
import { ENCRYPTION_STATE } from "../api/encryption.ts";
import type { EncryptionInput, EncryptionReport } from "../model.ts";
import type { EncryptionContext } from "./context.ts";
import type { EncryptionController } from "./controller.ts";

const READ_MODE = "read the saved encryption mode";

/** Follows the cluster-wide mode. Loads the rest of the control plane only once encryption is used. */
export class RunningEncryption implements RunningFeature {
  readonly state: SlotValues;
  readonly #context: EncryptionContext;
  readonly #unsubscribe: Cancel;
  /** The mode in the state directory. Undefined if the file is damaged. */
  #saved: EncryptionSetting | undefined;
  #saving: Promise<void> = Promise.resolve();
  #loading: Promise<EncryptionController> | undefined;
  #controller: EncryptionController | undefined;
  #readReport = (): EncryptionReport | undefined => undefined;
  #isStopped = false;

  /** Resolves once the input is known, so that the data path's first pass already has the saved mode. */
  static async start(context: EncryptionContext): Promise<RunningEncryption> {
    const running = new RunningEncryption(context);
    await running.#followMode();
    return running;
  }

  private constructor(context: EncryptionContext) {
    this.#context = context;
    this.#restoreSavedMode();
    this.#unsubscribe = context.source.definition.subscribe(encryptionKind, () => void this.#followMode());
    this.state = {
      ...ENCRYPTION_STATE.provide(() => ({
        status: () => this.#controller?.status(),
        observe: () => this.#controller?.observe(),
        describe: async () => (await this.#load()).inspect(),
        setMode: async (request) => (await this.#load()).setMode(request),
        rotate: async (request) => (await this.#load()).rotate(request),
      })),
      ...REQUIRES_ENCRYPTION.provide(() => this.input()?.mode === "required"),
    };
  }

  /** Returns the data path's input, or undefined if encryption is off. The object changes only with its content. */
  input(): EncryptionInput | undefined {
    return this.#controller?.input();
  }

  useReport(read: () => EncryptionReport | undefined): void {
    this.#readReport = read;
  }

  stateChanged(): void {
    this.#controller?.update();
  }

  /** A pass follows every change of the host's addresses. */
  overlayApplied(): void {
    this.#controller?.update();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#unsubscribe();
    await (await this.#loading)?.stop();
    await this.#saving.catch(() => {});
  }

  /** A node that cannot tell its mode assumes `required`, because a damaged file must not bring plaintext back. */
  #setting(): EncryptionSetting {
    const stored = this.#context.source.definition.get(encryptionKind, ENCRYPTION_KEY);
    return stored ?? this.#saved ?? { ...ENCRYPTION_OFF, mode: "required" };
  }

  /**
   * On a master, adds the saved mode to the definition as a default, which loses to every mode that an operator has
   * set. Other nodes only follow their saved mode, so that a leftover file cannot change the whole cluster.
   */
  #restoreSavedMode(): void {
    const { files, config, source, retries } = this.#context;
    let saved: EncryptionSetting | undefined;
    try {
      saved = readSavedEncryption(files, config.state_dir);
      this.#saved = saved ?? ENCRYPTION_OFF;
    } catch (error) {
      retries.note(READ_MODE, `${messageOf(error)}; until then, this node assumes the mode required`);
      return;
    }
    const isRecorded = source.definition.record(encryptionKind, ENCRYPTION_KEY) !== undefined;
    if (saved === undefined || isRecorded || source.self.role !== "master") return;
    source.definition.merge([anonymousRecord(encryptionKind, ENCRYPTION_KEY, saved)]);
  }

  async #followMode(): Promise<void> {
    const { source, retries } = this.#context;
    const wasUsed = source.facts.view.snapshot().nodes.get(source.self.id)?.fact.body.encryption !== undefined;
    if (this.#setting().mode !== "off" || wasUsed || this.#loading !== undefined) await (await this.#load()).prepare();
    if (this.#isStopped) return;
    await retries.attempt("save the encryption mode", () => {
      const save = (): Promise<void> => this.#save();
      this.#saving = this.#saving.then(save, save);
      return this.#saving;
    });
  }

  async #save(): Promise<void> {
    const { files, config, source, retries } = this.#context;
    const setting = source.definition.get(encryptionKind, ENCRYPTION_KEY);
    if (setting === undefined || Bun.deepEquals(setting, this.#saved)) return;
    await saveEncryption(files, config.state_dir, setting);
    this.#saved = setting;
    retries.note(READ_MODE, undefined);
  }

  #load(): Promise<EncryptionController> {
    this.#loading ??= import("./controller.ts").then(({ EncryptionController }) => {
      const { kernel } = this.#context;
      const listHostAddresses = createHostAddressLister(kernel);
      this.#controller = new EncryptionController(this.#context, {
        setting: () => this.#setting(),
        report: () => this.#readReport(),
        hostAddresses: memoUntilChange(kernel, () => listHostAddresses(currentAddresses(kernel))),
      });
      return this.#controller;
    });
    return this.#loading;
  }
}
