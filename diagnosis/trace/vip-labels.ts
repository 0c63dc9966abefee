import type { FoundWorkload } from "../../agent/http/workloads.ts";
import { readVipLabel } from "../../l4lb/label.ts";

interface VipLabel {
  readonly protocol: string;
  /** Undefined if the label is invalid. */
  readonly port: number | undefined;
}

/** Lists the workload's labels for the virtual IP that has this name, including invalid ones that resemble it. */
export function listVipLabels({ ports, selectorName = "" }: FoundWorkload, word: string): VipLabel[] {
  const name = word.toLowerCase();
  const [first = name] = name.split(".");
  // A virtual IP is named after the framework, not the group. Both parts of `NAME.FRAMEWORK` can contain dots.
  const frameworks = selectorName.split(".").map((_, index, parts) => parts.slice(index + 1).join("."));
  const read = (protocol: string, label: string, framework: string): VipLabel[] => {
    const vip = readVipLabel(label, framework);
    if ("problem" in vip) return label.toLowerCase().includes(first) ? [{ protocol, port: undefined }] : [];
    return vip.host.kind === "name" && vip.host.name === name ? [{ protocol, port: vip.port }] : [];
  };
  return ports.flatMap(({ protocol, vips }) =>
    vips.flatMap((label) => frameworks.flatMap((framework) => read(protocol, label, framework)).slice(0, 1)),
  );
}

export function hasVipLabel(workload: FoundWorkload, word: string): boolean {
  return listVipLabels(workload, word).length > 0;
}
