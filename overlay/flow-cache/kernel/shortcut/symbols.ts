import type { KernelFunction } from "../../../../kernel/bpf/assembler.ts";
import { BTF_DIRECTORY, Btf, KERNEL_BTF, MAX_BTF_BYTES } from "../../../../kernel/bpf/btf.ts";
import { tryOr } from "../../../../lib/error.ts";
import type { Files } from "../../../../lib/storage/files.ts";

/**
 * The kernel lets only programs with a GPL-compatible license look up routes and connections. This license applies to
 * the instructions that the flow cache generates for a host with the shortcut.
 */
export const SHORTCUT_LICENSE = "Dual BSD/GPL";

const MODULE = "nf_conntrack";
const [LOOKUP, RELEASE, CAST] = ["bpf_skb_ct_lookup", "bpf_ct_release", "bpf_cast_to_kern_ctx"];

/** The parts of the running kernel that the shortcut uses. They differ between kernel builds. */
export interface Symbols {
  /** Set if connection tracking is a module. */
  readonly module: string | undefined;
  readonly findConnection: KernelFunction;
  readonly releaseConnection: KernelFunction;
  /** The way from a packet to its namespace's nftables generation, which Linux 6.17 moved into `struct net`. */
  readonly ruleset:
    | { readonly cast: KernelFunction; readonly device: number; readonly net: number; readonly generation: number }
    | undefined;
}

/** Reads the kernel's type information in small steps. Throws if the kernel cannot run the shortcut. */
export function* findSymbols(files: Files): Generator<void, Symbols> {
  const bytes = files.read(KERNEL_BTF, MAX_BTF_BYTES);
  if (bytes === undefined) throw new Error(`the kernel has no type information (${KERNEL_BTF})`);
  const kernel = yield* Btf.parse(bytes, [LOOKUP, RELEASE, CAST, "sk_buff", "net_device", "net"]);
  const isInModule = kernel.functionId(LOOKUP) === undefined;
  const moduleBytes = isInModule ? files.read(`${BTF_DIRECTORY}/${MODULE}`, MAX_BTF_BYTES) : undefined;
  const owner = moduleBytes === undefined ? kernel : yield* Btf.parse(moduleBytes, [LOOKUP, RELEASE], kernel);
  const findFunction = (name: string): KernelFunction => {
    const id = owner.functionId(name);
    if (id === undefined) throw new Error(`the kernel lacks ${name}, which needs Linux 5.18 and the module ${MODULE}`);
    return { id, isInModule };
  };
  return {
    module: isInModule ? MODULE : undefined,
    findConnection: findFunction(LOOKUP),
    releaseConnection: findFunction(RELEASE),
    ruleset: tryOr(() => findRuleset(kernel), undefined),
  };
}

function findRuleset(kernel: Btf): Symbols["ruleset"] {
  const id = kernel.functionId(CAST);
  if (id === undefined) return undefined;
  return {
    cast: { id, isInModule: false },
    device: kernel.offsetOf("sk_buff", "dev"),
    net: kernel.offsetOf("net_device", "nd_net.net"),
    generation: kernel.offsetOf("net", "nft.base_seq"),
  };
}
