/** The bundle chunk that is loaded for every CNI command except VERSION. */
export { executeCall } from "../cni/answer.ts";
export { pluginFor, withInterruptedCallCleanup } from "../cni/plugins.ts";
export { openLinux } from "../kernel/linux.ts";
