import type { Conntrack } from "../../../kernel/conntrack/conntrack.ts";
import type { Ipvs } from "../../../kernel/ipvs/ipvs.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import type { Nftables } from "../../../kernel/nft/nftables.ts";
import { NetError } from "../../../lib/error.ts";

/** An injected failure. If `isDone` is set, the call takes effect and only its response is lost. */
export interface Failure {
  readonly errno: "ENOBUFS" | "EBUSY" | "EINTR" | "ENOMEM";
  readonly isDone: boolean;
}

/** Returns the failure to inject into the next kernel call, or undefined for none. */
export type Decide = () => Failure | undefined;

function refusal({ errno }: Failure): NetError {
  return new NetError("kernel", { tried: "send a kernel request", reason: `${errno} (injected by the test)`, errno });
}

/** Runs `action` with failure injection. */
function withFailure<T>(decide: Decide, action: () => T): T {
  const failure = decide();
  if (failure === undefined) return action();
  if (failure.isDone) action();
  throw refusal(failure);
}

/** Runs a batch in which each item can fail independently. */
function withFailurePerItem<T>(
  decide: Decide,
  operations: readonly T[],
  attempt: (operations: readonly T[]) => (Error | undefined)[],
): (Error | undefined)[] {
  return operations.map((operation) => {
    const failure = decide();
    const outcome = failure === undefined || failure.isDone ? attempt([operation])[0] : undefined;
    return failure === undefined ? outcome : refusal(failure);
  });
}

/** Wraps a kernel to inject failures into changes and dumps. Namespace and link state calls never fail. */
export function failingKernel(kernel: Kernel, decide: Decide): Kernel {
  const attempt: Kernel["attempt"] = (operations) =>
    withFailurePerItem(decide, operations, (some) => kernel.attempt(some));
  const overrides: Partial<Kernel> = {
    attempt,
    apply(operations) {
      for (const error of attempt(operations)) if (error !== undefined) throw error;
    },
    routes: (filter) => withFailure(decide, () => kernel.routes(filter)),
    inSteps: { ...kernel.inSteps, routes: (filter) => withFailure(decide, () => kernel.inSteps.routes(filter)) },
    setSysctl: (path, value) => withFailure(decide, () => kernel.setSysctl(path, value)),
    nftables: failingNftables(kernel.nftables, decide),
    conntrack: failingConntrack(kernel.conntrack, decide),
    ipvs: failingIpvs(kernel.ipvs, decide),
  };
  return new Proxy(kernel, {
    get(target, name) {
      if (Object.hasOwn(overrides, name)) return Reflect.get(overrides, name);
      const value: unknown = Reflect.get(target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}

function failingNftables(nftables: Nftables, decide: Decide): Nftables {
  return {
    run: (commands) => withFailure(decide, () => nftables.run(commands)),
    transaction: (requests) => withFailure(decide, () => nftables.transaction(requests)),
    hasTable: (...table) => withFailure(decide, () => nftables.hasTable(...table)),
    elements: (...set) => withFailure(decide, () => nftables.elements(...set)),
    chains: (...table) => withFailure(decide, () => nftables.chains(...table)),
    table: (...table) => withFailure(decide, () => nftables.table(...table)),
    changeElements: (...change) => withFailure(decide, () => nftables.changeElements(...change)),
    rawElements: (...set) => withFailure(decide, () => nftables.rawElements(...set)),
    rawElementsAsync: async (...set) => withFailure(decide, () => nftables.rawElementsAsync(...set)),
    findNewStateRule: (isOwnTable) => nftables.findNewStateRule(isOwnTable),
    copyContents: (...table) => nftables.copyContents(...table),
    waitForPackets: () => nftables.waitForPackets(),
    watch: (...table) => nftables.watch(...table),
    generation: () => nftables.generation(),
    outline: (...table) => withFailure(decide, () => nftables.outline(...table)),
    digest: (...table) => withFailure(decide, () => nftables.digest(...table)),
    rules: (...chain) => withFailure(decide, () => nftables.rules(...chain)),
  };
}

function failingConntrack(conntrack: Conntrack, decide: Decide): Conntrack {
  return {
    list: (family) => withFailure(decide, () => conntrack.list(family)),
    listAsync: async (...flows) => withFailure(decide, () => conntrack.listAsync(...flows)),
    countTranslated: async (only) => withFailure(decide, () => conntrack.countTranslated(only)),
    delete: (...flows) => withFailure(decide, () => conntrack.delete(...flows)),
    deleteUnanswered: (...flows) => withFailure(decide, () => conntrack.deleteUnanswered(...flows)),
    deleteAsync: async (...flows) => withFailure(decide, () => conntrack.deleteAsync(...flows)),
  };
}

function failingIpvs(ipvs: Ipvs, decide: Decide): Ipvs {
  return {
    attempt: (operations) => withFailurePerItem(decide, operations, (some) => ipvs.attempt(some)),
    services: () => withFailure(decide, () => ipvs.services()),
    destinations: (service) => withFailure(decide, () => ipvs.destinations(service)),
  };
}
