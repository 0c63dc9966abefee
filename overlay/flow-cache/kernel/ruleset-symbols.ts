import type { KernelFunction } from "../../../kernel/bpf/assembler.ts";
import { Btf, KERNEL_BTF, MAX_BTF_BYTES } from "../../../kernel/bpf/btf.ts";
import { tryOr } from "../../../lib/error.ts";
import type { Steps } from "../../../lib/scheduling/steps.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { CONTROL } from "./layout.ts";
import { PASS, type Program, R } from "./program.ts";

const CAST = "bpf_cast_to_kern_ctx";

/** The way from a packet to its namespace's nftables generation, which Linux 6.17 moved into `struct net`. */
export interface RulesetSymbols {
  readonly cast: KernelFunction;
  readonly device: number;
  readonly net: number;
  readonly generation: number;
}

/** Reads the kernel's type information. Returns undefined if the programs cannot see the generation. */
export function* findRulesetSymbols(files: Files): Steps<RulesetSymbols | undefined> {
  const bytes = files.read(KERNEL_BTF, MAX_BTF_BYTES);
  const kernel = bytes && (yield* Btf.parse(bytes, [CAST, "sk_buff", "net_device", "net"]));
  const id = kernel?.functionId(CAST);
  if (kernel === undefined || id === undefined) return undefined;
  const findOffsets = () => ({
    cast: { id },
    device: kernel.offsetOf("sk_buff", "dev"),
    net: kernel.offsetOf("net_device", "nd_net.net"),
    generation: kernel.offsetOf("net", "nft.base_seq"),
  });
  return tryOr(findOffsets, undefined);
}

/** Where the kernel shows the ruleset's generation, a new rule applies to the very next flow. */
export function requireExaminedRules(p: Program, symbols: RulesetSymbols | undefined): void {
  if (symbols === undefined) return;
  p.move("r1", R.skb).call(symbols.cast);
  p.load(8, "r0", "r0", symbols.device).load(8, "r0", "r0", symbols.net).load(4, "r0", "r0", symbols.generation);
  p.loadControl("r1").get("r1", ["r1", CONTROL.ruleset]).jumpIf("r0", "!=", "r1", PASS);
}
