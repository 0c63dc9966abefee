import type { NftOutline } from "../../kernel/nft/nftables.ts";
import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import {
  CLIENT,
  originalService,
  randomNumber,
  SERVER,
  SERVER_PORT,
  sourceHash,
} from "../../kernel/packet-path/rules/agent-fields.ts";
import { rejectWith, resetTcp, updateMap } from "../../kernel/packet-path/rules/agent-statements.ts";
import { addChain, addRule, addTable, flushChain } from "../../kernel/packet-path/rules/commands.ts";
import {
  DESTINATION,
  DESTINATION_PORT,
  DESTINATION_TYPE,
  destinationService,
  ORIGINAL_DESTINATION,
  OUTPUT_LINK,
  PROTOCOL,
  SOURCE,
} from "../../kernel/packet-path/rules/fields.ts";
import {
  ADDRESS_TYPE,
  addMapOfFields,
  addSet,
  type SetSpec,
  serviceType,
} from "../../kernel/packet-path/rules/sets.ts";
import { dnatByMap, goto, hasStatus, inSet, is, jump, leaveChain } from "../../kernel/packet-path/rules/statements.ts";
import type {
  Command,
  DirectField,
  DirectRule,
  DirectStatement,
  Table,
} from "../../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family } from "../../lib/address.ts";
import { VIP_DEVICE } from "../../lib/dcos/names.ts";
import { buildLocalUdpNat, LINKS_SET, MASQUERADE_RULES, type NamedChain, type NamedRule } from "./masquerade.ts";
import { L4LB_TABLE } from "./table-names.ts";

export const VIP_TABLE: Table = { family: "inet", name: L4LB_TABLE };
const SEED = 0x6c34_6c62;

const targetType = (family: Family) => [ADDRESS_TYPE[family], "inet_service"] as const;

/** Sets that always exist. */
const SETS: readonly SetSpec[] = [
  ...FAMILIES.flatMap((family) => [
    { name: `services${family}`, key: serviceType(family) },
    { name: `backends${family}`, key: [...serviceType(family), ...targetType(family)], hasCounters: true },
    { name: `vips${family}`, key: [ADDRESS_TYPE[family]] },
  ]),
  LINKS_SET,
];

/** A map that is created when a service first needs its slot count or affinity timeout. */
export interface MapSpec {
  readonly kind: "random" | "hash" | "large" | "affine";
  readonly family: Family;
  /** The slot count, or the timeout in seconds for `affine`. */
  readonly number: number;
}

const MAP_NAME = /^(random|hash|large|affine)([46])_(\d+)$/;

/** Parses the name of an on-demand map. Returns undefined for other sets. */
export function parseMapName(set: string): MapSpec | undefined {
  const [, kind, family, number] = MAP_NAME.exec(set) ?? [];
  if (kind === undefined) return undefined;
  return { kind: kind as MapSpec["kind"], family: family === "6" ? 6 : 4, number: Number(number) };
}

/**
 * Builds the chains for the given maps. Unrelated traffic costs one destination lookup. NAT chains see only a
 * connection's first packet. A connection to a virtual IP costs one lookup per map size in use, regardless of the
 * number of services.
 */
function buildChains(specs: readonly MapSpec[], refuses: boolean): NamedChain[] {
  const toVip = FAMILIES.map((family) => buildDispatchRule(family, "choose"));
  const rejectRules = FAMILIES.map((family) => buildDispatchRule(family, "refuse"));
  const isBalanced = (family: Family) => [hasStatus("dnat"), inSet([ORIGINAL_DESTINATION[family]], `vips${family}`)];
  const toLocalBackend = FAMILIES.flatMap((family) => [
    { name: `note${family}`, rule: [...isBalanced(family), jump(`note${family}`)] },
    { name: `udp${family}`, rule: [...isBalanced(family), ...buildLocalUdpNat(family)] },
  ]);
  const toOtherBackend = FAMILIES.map((family) => ({
    name: `dnat translated${family}`,
    rule: [...isBalanced(family), goto(`translated${family}`)],
  }));
  const refusals = [
    { name: "forward", hook: HOOKS.virtualIpRefusal.forward, rules: rejectRules },
    { name: "sending", hook: HOOKS.virtualIpRefusal.output, rules: rejectRules },
  ];
  return [
    { name: "refuse", rules: REFUSE },
    { name: "rejected", rules: REJECT },
    ...FAMILIES.flatMap((family) => buildFamilyChains(family, specs)),
    { name: "prerouting", hook: HOOKS.virtualIps.prerouting, rules: toVip },
    { name: "output", hook: HOOKS.virtualIps.output, rules: toVip },
    { name: "input", hook: HOOKS.localBackend.input, rules: toLocalBackend },
    { name: "postrouting", hook: HOOKS.virtualIpSource.postrouting, rules: toOtherBackend },
    ...(refuses ? refusals : []),
  ];
}

function buildDispatchRule(family: Family, chain: string): NamedRule {
  const target = chain === "refuse" ? chain : `${chain}${family}`;
  return { name: target, rule: [inSet([DESTINATION[family]], `vips${family}`), goto(target)] };
}

/**
 * Rejects untranslated packets to a service that has no active backend, and to any port of an address that is routed to
 * the device. Other packets belong to the host that really has the address.
 */
const REFUSE: readonly NamedRule[] = [
  { name: "translated", rule: [hasStatus("dnat"), leaveChain] },
  { name: "local", rule: [is(DESTINATION_TYPE, "local"), leaveChain] },
  { name: "device", rule: [is(OUTPUT_LINK, VIP_DEVICE), goto("rejected")] },
  ...FAMILIES.map((family) => ({
    name: `service${family}`,
    rule: [inSet(destinationService(family), `services${family}`), goto("rejected")],
  })),
];

const REJECT: readonly NamedRule[] = [
  { name: "tcp", rule: [is(PROTOCOL, "tcp"), resetTcp] },
  { name: "other", rule: [rejectWith("port-unreachable")] },
];

function buildFamilyChains(family: Family, specs: readonly MapSpec[]): NamedChain[] {
  const listMapNumbers = (kind: MapSpec["kind"]) =>
    specs
      .filter((each) => each.kind === kind && each.family === family)
      .map(({ number }) => number)
      .sort((a, b) => a - b);
  const choose = (kind: "random" | "hash", number: (size: number) => DirectField) =>
    listMapNumbers(kind).map((size) => ({
      name: String(size),
      rule: [selectSlot(family, number(size), `${kind}${family}_${size}`)],
    }));
  const seconds = listMapNumbers("affine");
  return [
    { name: `sticky${family}`, rules: seconds.map((each) => buildStickyRule(family, each)) },
    { name: `random${family}`, rules: choose("random", randomNumber) },
    { name: `hash${family}`, rules: choose("hash", (size) => sourceHash(family, size, SEED)) },
    { name: `large${family}`, rules: listMapNumbers("large").flatMap((size) => buildLargeRules(family, size)) },
    {
      name: `choose${family}`,
      rules: ["sticky", "random", "hash", "large"].map((each) => ({ name: each, rule: [jump(`${each}${family}`)] })),
    },
    {
      name: `note${family}`,
      rules: [...buildCountRules(family), ...seconds.flatMap((each) => buildAffinityUpdateRules(family, each))],
    },
    { name: `translated${family}`, rules: [{ name: "note", rule: [jump(`note${family}`)] }, ...MASQUERADE_RULES] },
  ];
}

function selectSlot(family: Family, slot: DirectField, map: string): DirectStatement {
  return dnatByMap(family, [...destinationService(family), slot], map);
}

/**
 * A large service fills more than half of its map, starting at slot 0. Each rule selects a slot at random. If that slot
 * is empty, the next rule selects again. The last rule selects from the lower half of the map, which is always full.
 * Each backend's share of connections is accurate to one part in 2^LARGE_DRAWS, and the rules do not depend on the
 * number of backends.
 */
function buildLargeRules(family: Family, size: number): NamedRule[] {
  const draw = (name: string, below: number): NamedRule => ({
    name,
    rule: [selectSlot(family, randomNumber(below), `large${family}_${size}`)],
  });
  const draws = Array.from({ length: LARGE_DRAWS }, (_, index) => draw(`${size} draw ${index + 1}`, size));
  return [...draws, draw(`${size} lower half`, size / 2)];
}

const LARGE_DRAWS = 6;

/** Sends a returning client to its previous backend. */
function buildStickyRule(family: Family, seconds: number): NamedRule {
  const client = [SOURCE[family], ...destinationService(family)];
  return { name: String(seconds), rule: [dnatByMap(family, client, `sticky${family}_${seconds}`)] };
}

/** nft needs the protocol to determine the type of the original destination port, so each protocol has a rule. */
function buildPerProtocolRules(name: string, rule: DirectRule): NamedRule[] {
  return (["tcp", "udp"] as const).map((protocol) => ({
    name: `${name} ${protocol}`,
    rule: [is(PROTOCOL, protocol), ...rule],
  }));
}

/** Counts connections per backend. Each lookup increments the element's counter. */
function buildCountRules(family: Family): NamedRule[] {
  const backend = [...originalService(family), SERVER[family], SERVER_PORT];
  return buildPerProtocolRules("count", [inSet(backend, `backends${family}`)]);
}

/** Records a client's backend. Every new connection restarts the affinity timeout. */
function buildAffinityUpdateRules(family: Family, seconds: number): NamedRule[] {
  const service = originalService(family);
  return buildPerProtocolRules(`note ${seconds}`, [
    inSet(service, `affine${family}_${seconds}`),
    updateMap([CLIENT[family], ...service], [SERVER[family], SERVER_PORT], `sticky${family}_${seconds}`, seconds),
  ]);
}

/**
 * The nft type with which slot numbers are declared. Both types are 32 bits wide in the kernel. `integer` is preferred,
 * because nft can load the output of `nft list` only with that type. `mark` is the fallback for libnftables before
 * 1.0.6, which rejects `integer` in concatenated keys.
 */
export type SlotType = "integer" | "mark";

/** A plan that creates the missing parts of the table. */
export interface TableRepair {
  /** Descriptions of the objects to create. */
  readonly created: readonly string[];
  /** nft commands, grouped by transaction. */
  readonly transactions: readonly (readonly Command[])[];
}

/**
 * Plans the commands that repair the table and add `requiredMaps`. Correct objects and set elements are preserved.
 * Every packet of the host passes the chains that refuse connections, so they are added only with `refuses`.
 */
export function planTableRepair(
  outline: NftOutline | undefined,
  requiredMaps: readonly MapSpec[],
  refuses = true,
  slots: SlotType = "integer",
): TableRepair {
  const specs = collectMapSpecs(outline, requiredMaps);
  const present = new Set(outline?.sets);
  const objects = [...SETS.map(declareSet), ...specs.flatMap((each) => buildMapObjects(each, slots))];
  const missing = objects.filter(({ name }) => !present.has(name));
  const hasRefusals = outline?.chains.some(({ name }) => name === "forward" || name === "sending") === true;
  const outdated = findOutdatedChains(outline, buildChains(specs, refuses || hasRefusals));
  const needsTable = outline === undefined || outline.dormant;
  const base = [
    ...(needsTable ? [addTable(VIP_TABLE)] : []),
    ...missing.map(({ command }) => command),
    ...outdated.map(({ name, hook }) => addChain(VIP_TABLE, name, hook)),
  ];
  const created = [
    ...(needsTable ? [`table inet ${L4LB_TABLE}`] : []),
    ...missing.map(({ kind, name }) => `${kind} ${name}`),
    ...outdated.map(({ name }) => `chain ${name}`),
  ];
  // Some chains get separate transactions so that the kernel layer can encode them without libnftables. libnftables
  // 1.0.6 rejects rules that use an existing map with an integer key field, and aborts the process on IPv6 affinity
  // rules.
  const direct = outdated.filter(({ name }) => DIRECTLY_ENCODED.test(name));
  const others = outdated.filter(({ name }) => !DIRECTLY_ENCODED.test(name));
  const transactions = [[...base, ...others.flatMap(buildChainCommands)], ...direct.map(buildChainCommands)];
  return { created, transactions: transactions.filter((commands) => commands.length > 0) };
}

/** Returns the names of the chains that do not belong in the table. */
export function findForeignChains(outline: NftOutline | undefined): string[] {
  const own = new Set(buildChains([], true).map(({ name }) => name));
  return (outline?.chains ?? []).map(({ name }) => name).filter((name) => !own.has(name));
}

const DIRECTLY_ENCODED = /^(?:random|hash|large|sticky|note)[46]$/;

/** Returns the existing and requested maps without duplicates. */
function collectMapSpecs(outline: NftOutline | undefined, requiredMaps: readonly MapSpec[]): MapSpec[] {
  const all = [...(outline?.sets ?? []).flatMap((set) => parseMapName(set) ?? []), ...requiredMaps];
  return [...new Map(all.map((each) => [`${each.kind}${each.family}_${each.number}`, each])).values()];
}

interface DeclaredSet {
  readonly kind: "set" | "map";
  readonly name: string;
  readonly command: Command;
}

function declareSet(set: SetSpec): DeclaredSet {
  return { kind: set.data === undefined ? "set" : "map", name: set.name, command: addSet(VIP_TABLE, set) };
}

/** Returns the nftables objects that implement a map spec. */
function buildMapObjects({ kind, family, number }: MapSpec, slots: SlotType): DeclaredSet[] {
  const name = `${kind}${family}_${number}`;
  const [service, data] = [serviceType(family), targetType(family)];
  if (kind !== "affine") {
    if (slots === "mark") return [declareSet({ name, key: [...service, "mark"], data })];
    // Declare hash slots with `numgen` too: nft 1.0.6 cannot print a map declared with `jhash`.
    const key = [...destinationService(family), randomNumber(number)];
    return [
      { kind: "map", name, command: addMapOfFields(VIP_TABLE, name, key, [DESTINATION[family], DESTINATION_PORT]) },
    ];
  }
  const dynamic = { size: MAX_CLIENTS, timeoutSeconds: number };
  return [
    declareSet({ name, key: service }),
    declareSet({ name: `sticky${family}_${number}`, key: [ADDRESS_TYPE[family], ...service], data, dynamic }),
  ];
}

/** Maximum affinity entries, shared by all services with the same timeout. */
const MAX_CLIENTS = 262_144;

function findOutdatedChains(outline: NftOutline | undefined, wanted: readonly NamedChain[]): NamedChain[] {
  const present = new Map(outline?.chains.map((chain) => [chain.name, chain]));
  return wanted.filter(({ name, rules }) => {
    const chain = present.get(name);
    const names = rules.map((rule) => rule.name).join("\n");
    return chain === undefined || chain.dropping || chain.isAltered || chain.rules.join("\n") !== names;
  });
}

function buildChainCommands({ name, rules }: NamedChain): Command[] {
  return [flushChain(VIP_TABLE, name), ...rules.map((each) => addRule(VIP_TABLE, name, each.rule, each.name))];
}
