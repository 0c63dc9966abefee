import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import { Ipsets } from "../../../kernel/ipvs/ipset.ts";
import { VIP_SETS } from "../../../l4lb/dataplanes/ipvs-sets.ts";
import { FAMILIES, type Family } from "../../../lib/address.ts";
import { asNetError } from "../../../lib/error.ts";
import { Iptables } from "../../host/iptables.ts";
import { hasSet } from "./reconciler.ts";
import {
  buildExemptionRules,
  buildMasqueradeRules,
  describeRule,
  type FixedRule,
  FORWARD_RULE,
  hasRule,
  removeRule,
} from "./rules.ts";

/** Lists the rules that the agent added in place of the rules of DC/OS's unit. */
export async function dcosRuleResources({ config }: Host, iptables = new Iptables()): Promise<ManagedResource[]> {
  const candidates = [
    FORWARD_RULE,
    ...(config.migration_mode === "dcos" ? FAMILIES.flatMap(buildMasqueradeRules) : []),
  ];
  const resources: ManagedResource[] = [];
  for (const rule of candidates) {
    if (!(await mayHaveRule(iptables, rule))) continue;
    resources.push({
      what: describeRule(rule),
      remove: async () => void (await removeRule(iptables, rule)),
    });
  }
  return resources;
}

/** Lists the IP sets of the DC/OS mode. They are part of the IPVS data plane, which the DC/OS daemon can adopt. */
export function vipSetResources(host: Host, iptables = new Iptables()): ManagedResource[] {
  return host.config.migration_mode === "dcos"
    ? FAMILIES.flatMap((family) => setResources(host, iptables, family))
    : [];
}

function setResources({ kernel }: Host, iptables: Iptables, family: Family): ManagedResource[] {
  const name = VIP_SETS[family];
  using sets = new Ipsets((action) => kernel.enter(action));
  if (!hasSet(sets, name)) return [];
  const remove = async (): Promise<void> => {
    for (const rule of buildExemptionRules(family)) {
      if (await mayHaveRule(iptables, rule)) await removeRule(iptables, rule);
    }
    using current = new Ipsets((action) => kernel.enter(action));
    current.destroy(name);
  };
  return [{ what: `IP set ${name} and its iptables rules`, remove }];
}

/** A host without the program or the table has no rule. After a timeout, the removal reports the error. */
async function mayHaveRule(iptables: Iptables, rule: FixedRule): Promise<boolean> {
  try {
    return await hasRule(iptables, rule);
  } catch (error) {
    return asNetError(error).code === "timeout";
  }
}
