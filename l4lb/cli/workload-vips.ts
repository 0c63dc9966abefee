import type { FoundWorkload } from "../../agent/http/workloads.ts";
import { formatIp } from "../../lib/address.ts";
import { readVipLabel } from "../label.ts";

interface VipLabel {
  readonly protocol: string;
  /** Undefined if the label is invalid. */
  readonly port: number | undefined;
}

/** Lists the workload's labels for the virtual IP that has this name, including invalid ones that resemble it. */
export function listVipLabels({ ports, group, namespaces = [group] }: FoundWorkload, word: string): VipLabel[] {
  const name = word.toLowerCase();
  const [first = name] = name.split(".");
  const read = (protocol: string, label: string, namespace: string): VipLabel[] => {
    const vip = readVipLabel(label, namespace);
    if ("problem" in vip) return label.toLowerCase().includes(first) ? [{ protocol, port: undefined }] : [];
    return vip.host.kind === "name" && [vip.host.name, vip.host.label].includes(name)
      ? [{ protocol, port: vip.port }]
      : [];
  };
  return ports.flatMap(({ protocol, vips }) =>
    vips.flatMap((label) => namespaces.flatMap((namespace) => read(protocol, label, namespace)).slice(0, 1)),
  );
}

/** Returns the virtual IPs that the replicas' labels declare in their own group. */
export function listServiceVips(
  replicas: readonly FoundWorkload[],
): { readonly name: string; readonly port: number }[] {
  const vips = replicas.flatMap(({ ports, group }) =>
    ports.flatMap(({ vips: labels }) => labels.map((label) => readVipLabel(label, group))),
  );
  const named = vips.flatMap((vip) =>
    "problem" in vip ? [] : { name: vip.host.kind === "name" ? vip.host.name : formatIp(vip.host.ip), port: vip.port },
  );
  return [...new Map(named.map((vip) => [`${vip.name}:${vip.port}`, vip])).values()];
}
