import { Scratch, TrialNetwork } from "../../host/trial-network.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import type { Openers } from "../../l4lb/choose-dataplane.ts";

/** The same, but nftables opens only when it has carried a connection in namespaces of its own, so that `auto` goes on
 *  to the next otherwise. The others can't be tried so: they reach beyond their namespace, to the control group and
 *  into containers. */
export function withTrial(openers: Openers): Openers {
  const open = openers.get("nftables");
  if (open === undefined) return openers;
  return new Map(openers).set("nftables", (kernel: Kernel) => {
    using scratch = new Scratch(kernel);
    networkIn(scratch)?.balance(open);
    return open(kernel);
  });
}

/** That an agent may not make namespaces says nothing against a data plane. */
function networkIn(scratch: Scratch): TrialNetwork | undefined {
  try {
    return new TrialNetwork(scratch);
  } catch {
    return undefined;
  }
}
