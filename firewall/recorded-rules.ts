import { formatRule } from "../kernel/packet-path/rules/commands.ts";
import { externalSyntax } from "../kernel/packet-path/rules/external.ts";
import { goto, masquerade } from "../kernel/packet-path/rules/statements.ts";
import type { Rule } from "../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, tryParseIp, tryParsePrefix } from "../lib/address.ts";
import type { FirewallChain, RecordedChain } from "./commands.ts";
import { buildExemption } from "./masquerade.ts";
import { buildDeviceExclusion, buildHairpinRule, TRANSLATE_CHAIN } from "./portmap-rules.ts";

/**
 * Rebuilds a chain from its record, so that a host without libnftables can restore it. Each form of rule has at most
 * one operand, so the rule is the candidate that has the same text. Any other rule needed libnftables from the start.
 */
export function reviveChain(chain: RecordedChain): FirewallChain {
  const revive = (text: string): Rule =>
    listCandidates(text).find((rule) => formatRule(rule) === text) ?? [externalSyntax(text)];
  return { ...chain, rules: chain.rules.map(revive) };
}

function listCandidates(text: string): Rule[] {
  const [, quotedDevice = "", operand = ""] = text.split(" ");
  const address = tryParseIp(operand) ?? tryParsePrefix(operand);
  if (address !== undefined) return [buildExemption(address), buildHairpinRule(address)];
  const exclusions = FAMILIES.map((family) => buildDeviceExclusion(family, quotedDevice.slice(1, -1)));
  return [[masquerade], [goto(TRANSLATE_CHAIN)], ...exclusions];
}
