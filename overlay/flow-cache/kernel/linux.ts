import type { Kernel } from "../../../kernel/kernel.ts";
import { BpfDatapath } from "./bpf-datapath.ts";
import type { FlowKernel } from "./datapath.ts";
import { detachFilters, findFilters } from "./filters.ts";
import { recoverLeftovers } from "./recover.ts";

export function createFlowKernel(kernel: Kernel): FlowKernel {
  return {
    open: (symbols) => new BpfDatapath(kernel, { symbols }),
    findLinks: () => [...new Set(findFilters(kernel).map(({ link }) => link))],
    recover: () => recoverLeftovers(kernel),
    detach: (link) => detachFilters(kernel, link),
    trial: async () => (await import("./trial.ts")).runTrial(kernel),
    prepareShortcut: async () => (await import("./trial.ts")).prepareShortcut(kernel),
  };
}
