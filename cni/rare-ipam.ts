/** The lazily loaded part of address management. It is apart from `rare.ts`, whose code allocates addresses itself. */
export { clearAddresses } from "../firewall/release.ts";
export { collectGarbage } from "../ipam/gc.ts";
export { computeUsage } from "../ipam/usage.ts";
export { delegate, delegateAdd } from "./delegate.ts";
export { reclaimAttachments } from "./reclaim.ts";
