import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import type { SlotValues } from "../../../agent/http/state-slot.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { computeGuards, type GuardRequest } from "../request.ts";
import type { ContainerRouter } from "./container-router.ts";
import { PortGuard } from "./ports.ts";
import { DROPPED_SOURCES_STATE } from "./rules.ts";
import { TunnelGuard } from "./tunnel.ts";

export type GuardDependencies = Pick<
  FeatureContext,
  "config" | "kernel" | "files" | "log" | "clock" | "random" | "retries" | "state" | "notifyStateChanged"
> & { readonly source: ClusterSource };

/** Collects the features' guard requests, and enforces them at the bridge ports and the tunnel. */
export class RunningGuard implements RunningFeature {
  readonly state: SlotValues = {
    ...DROPPED_SOURCES_STATE.provide(() => this.#tunnel?.droppedSources ?? []),
  };
  readonly #dependencies: GuardDependencies;
  readonly #requestsByOwner = new Map<string, GuardRequest>();
  #requests: readonly GuardRequest[] = [];
  /** Both are undefined in the DC/OS mode, which uses neither nftables nor managed bridges. */
  readonly #ports: PortGuard | undefined;
  readonly #tunnel: TunnelGuard | undefined;
  /** Loaded when a network first binds addresses. */
  #router: ContainerRouter | undefined;

  constructor(dependencies: GuardDependencies) {
    this.#dependencies = dependencies;
    if (!profileOf(dependencies.config).nftables) return;
    this.#ports = new PortGuard(dependencies);
    this.#tunnel = new TunnelGuard(dependencies, () => this.#requests);
  }

  /** Returns the same object until a request changes. */
  requests(): readonly GuardRequest[] {
    return this.#requests;
  }

  /** Sets or withdraws the request of the feature `owner`. */
  request(owner: string, request: GuardRequest | undefined): void {
    if (Bun.deepEquals(this.#requestsByOwner.get(owner), request)) return;
    if (request === undefined) this.#requestsByOwner.delete(owner);
    else this.#requestsByOwner.set(owner, request);
    this.#requests = [...this.#requestsByOwner.values()];
    this.#dependencies.notifyStateChanged();
  }

  stateChanged(): void {
    this.#tunnel?.followChanges();
  }

  reload(): void {
    this.#tunnel?.request();
  }

  beforeOverlayPass(): void {
    this.#tunnel?.installIfMissing();
  }

  /** A pass follows every change of the host's links and addresses, so this hook also sees new containers. */
  overlayApplied({ cluster, addresses }: AppliedOverlay): void {
    this.#tunnel?.announceSources(addresses);
    if (this.#ports === undefined) return;
    const guards = computeGuards(cluster.overlays, this.#requests);
    this.#ports.reconcile(guards);
    if (this.#router === undefined && guards.values().some(({ bindAddresses }) => bindAddresses)) {
      const { ContainerRouter } = require("./container-router.ts") as typeof import("./container-router.ts");
      this.#router = new ContainerRouter(this.#dependencies);
    }
    this.#router?.reconcile(cluster.overlays, guards);
  }

  async stop(): Promise<void> {
    await this.#tunnel?.stop();
  }
}
