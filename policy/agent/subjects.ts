import { AWAIT_ATTACHMENTS } from "../../agent/contracts/containers.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Cancel } from "../../lib/clock.ts";
import { SubjectIndex } from "../subject-index.ts";

export interface SubjectLease {
  readonly index: SubjectIndex;
  /** Idempotent. */
  release(): void;
}

/** Shares one subject index, which exists only while a policy or a command needs it. */
export class SharedSubjects {
  readonly #context: FeatureContext;
  readonly #source: ClusterSource;
  /** The users of the index. Policies also need the attachments. */
  readonly #users = new Set<{ readonly isPolicy: boolean }>();
  #index: SubjectIndex | undefined;
  #releaseAttachments: Cancel | undefined;

  constructor(context: FeatureContext, source: ClusterSource) {
    this.#context = context;
    this.#source = source;
  }

  /** The index, if it is in use. */
  get current(): SubjectIndex | undefined {
    return this.#index;
  }

  /** Hold the lease while a policy exists. The index is complete once every local container has an identity. */
  acquire(): SubjectLease {
    const lease = this.#addUser(true);
    this.#releaseAttachments ??= AWAIT_ATTACHMENTS.read(this.#context.state)?.(() => lease.index.markViewComplete());
    return lease;
  }

  /** Runs `read` once the index has loaded the current view, even if that view is incomplete. */
  async use<T>(read: (index: SubjectIndex) => T | Promise<T>): Promise<T> {
    const { index, release } = this.#addUser(false);
    try {
      await index.loaded;
      return await read(index);
    } finally {
      release();
    }
  }

  #addUser(isPolicy: boolean): SubjectLease {
    const { facts, self } = this.#source;
    this.#index ??= new SubjectIndex({ view: facts.view, clock: this.#context.clock, self: self.id });
    const user = { isPolicy };
    this.#users.add(user);
    const release = (): void => {
      if (!this.#users.delete(user)) return;
      if (!this.#users.values().some((other) => other.isPolicy)) {
        this.#releaseAttachments?.();
        this.#releaseAttachments = undefined;
      }
      if (this.#users.size > 0) return;
      this.#index?.stop();
      this.#index = undefined;
    };
    return { index: this.#index, release };
  }
}
