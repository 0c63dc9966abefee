import type { Kernel } from "../../kernel/kernel.ts";
import type { NftOutline } from "../../kernel/nft/nftables.ts";
import type { LedgerStore } from "../../kernel/packet-path/drift/chain-ledger.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { PORTS } from "../../kernel/packet-path/rules/agent-fields.ts";
import {
  hasDirection,
  redirectTo,
  reject,
  resetTcp,
  translate,
} from "../../kernel/packet-path/rules/agent-statements.ts";
import { addChain, addRule, addTable, applyCommands } from "../../kernel/packet-path/rules/commands.ts";
import {
  type AddressField,
  DESTINATION,
  destinationService,
  ORIGINAL_DESTINATION,
  PROTOCOL,
} from "../../kernel/packet-path/rules/fields.ts";
import {
  addSet,
  changeKeys,
  type SetSpec,
  serviceType,
  toKeys,
  type Values,
} from "../../kernel/packet-path/rules/sets.ts";
import {
  goto,
  hasStatus,
  inSet,
  is,
  isAnyOf,
  leaveChain,
  notInSet,
} from "../../kernel/packet-path/rules/statements.ts";
import type { Command, Rule, Table } from "../../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family, formatIp, type Ip, parseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { type ServiceKey, serviceName } from "../service.ts";
import { buildLocalUdpNat, LINKS_SET, MASQUERADE_RULES, type NamedChain, type NamedRule } from "./masquerade.ts";
import { IPVS_TABLE } from "./table-names.ts";

const TABLE: Table = { family: "inet", name: IPVS_TABLE };
const TABLE_LABEL = `table inet ${IPVS_TABLE}`;
const NAME = ["inet", IPVS_TABLE] as const;
const VIPS: Readonly<Record<Family, SetSpec>> = {
  4: { name: "vips4", key: ["ipv4_addr"] },
  6: { name: "vips6", key: ["ipv6_addr"] },
};
/** The services whose new connections this table refuses in place of IPVS. */
const REFUSED: SetSpec = { name: "refused4", key: serviceType(4) };
/** The discard port. Marks the redirected packets, so that the input chain can tell them from backend traffic. */
const REFUSAL_PORT = 9;
const SETS = [VIPS[4], VIPS[6], REFUSED, LINKS_SET];
const SET_NAMES = SETS.map(({ name }) => name);

const isVip = (field: AddressField, family: Family) => inSet([field[family]], VIPS[family].name);
const IS_REDIRECTED = [hasStatus("dnat"), hasDirection("original"), isVip(ORIGINAL_DESTINATION, 4)];

const CHAINS: readonly NamedChain[] = [
  // Translating a virtual IP to itself (an identity DNAT) prevents later DNAT rules from matching. Virtual IPs are
  // local addresses, so a host port with the same number would otherwise capture their traffic.
  { name: "prerouting", hook: HOOKS.virtualIps.prerouting, rules: buildDnatRules() },
  { name: "output", hook: HOOKS.virtualIps.output, rules: buildDnatRules() },
  // Replies must pass through this node, which restores the virtual IP as their source.
  { name: "translated", rules: MASQUERADE_RULES },
  {
    name: "postrouting",
    hook: HOOKS.virtualIpSource.postrouting,
    rules: perFamily((family) => ({
      // A packet that still has the address is for another port, which belongs to the host that really has the address.
      untranslated: [isVip(DESTINATION, family), leaveChain],
      translated: [isVip(ORIGINAL_DESTINATION, family), goto("translated")],
    })),
  },
  {
    name: "local",
    hook: HOOKS.ipvsLocalBackend.input,
    rules: perFamily((family) => ({
      udp: [
        isVip(ORIGINAL_DESTINATION, family),
        notInSet([DESTINATION[family]], VIPS[family].name),
        ...buildLocalUdpNat(family),
      ],
    })),
  },
  // Packets that IPVS did not consume are for ports with no service. Host processes must not answer them.
  {
    name: "input",
    hook: HOOKS.ipvsRefusal.input,
    rules: [
      ...perFamily((family) => {
        const toVip = [hasDirection("original"), isVip(DESTINATION, family)];
        return { reset: [...toVip, is(PROTOCOL, "tcp"), resetTcp], refuse: [...toVip, is(PROTOCOL, "udp"), reject] };
      }),
      { name: "reset redirected", rule: [is(PORTS.tcp.destination, REFUSAL_PORT), ...IS_REDIRECTED, resetTcp] },
      { name: "refuse redirected", rule: [is(PORTS.udp.destination, REFUSAL_PORT), ...IS_REDIRECTED, reject] },
    ],
  },
];

/**
 * The kernel sends no ICMP error from an IPv4 address that is local for only one port. A redirect lets the node reject
 * the packet at its own address, and connection tracking restores the virtual IP in the error.
 */
function buildDnatRules(): NamedRule[] {
  const isRefused = [isAnyOf(PROTOCOL, ["tcp", "udp"]), inSet(destinationService(4), REFUSED.name)];
  return [
    { name: "redirect IPv4", rule: [...isRefused, redirectTo(REFUSAL_PORT)] },
    ...perFamily((family) => ({ keep: [isVip(DESTINATION, family), translate("dnat", family, DESTINATION)] })),
  ];
}

function perFamily(rules: (family: Family) => Readonly<Record<string, Rule>>): NamedRule[] {
  return FAMILIES.flatMap((family) =>
    Object.entries(rules(family)).map(([name, rule]) => ({ name: `${name} IPv${family}`, rule })),
  );
}

/** The table's contents, with empty address sets. */
const TABLE_COMMANDS: readonly Command[] = [
  ...SETS.map((set) => addSet(TABLE, set)),
  ...CHAINS.flatMap(({ name, hook, rules }) => [
    addChain(TABLE, name, hook),
    ...rules.map((each) => addRule(TABLE, name, each.rule, each.name)),
  ]),
];

/** The nftables rules that support IPVS in one namespace. */
export interface IpvsFirewall {
  /** The error message if nftables is unavailable. */
  readonly unavailableReason: string | undefined;
  /** Reconciles the table and its addresses. Returns descriptions of the created objects. */
  prepare(addresses: readonly Ip[]): string[];
  /** Adds and removes addresses in one transaction. */
  change(add: readonly Ip[], remove?: readonly Ip[]): void;
  /** Refuses new connections to exactly these IPv4 services. Returns descriptions of the created objects. */
  reconcileRefusals(keys: readonly ServiceKey[]): string[];
  /** Starts and stops refusing new connections to IPv4 services, in one transaction. */
  changeRefusals(add: readonly ServiceKey[], remove: readonly ServiceKey[]): void;
  /** Removes the table if it exists. */
  remove(): void;
}

export function createIpvsFirewall(kernel: Kernel, ledgers?: LedgerStore): IpvsFirewall {
  return new Firewall(kernel, ledgers);
}

/**
 * A no-op firewall for the DC/OS mode and for container namespaces. These namespaces forward no traffic, and their
 * routes already select a source address that backends can reach.
 */
export const NO_FIREWALL: IpvsFirewall = {
  unavailableReason: undefined,
  prepare: () => [],
  change: () => undefined,
  reconcileRefusals: () => [],
  changeRefusals: () => undefined,
  remove: () => undefined,
};

class Firewall implements IpvsFirewall {
  unavailableReason: string | undefined;
  readonly #table: ManagedTable;

  constructor(
    private readonly kernel: Kernel,
    ledgers: LedgerStore | undefined,
  ) {
    this.#table = new ManagedTable(kernel.nftables, IPVS_TABLE, { ignoredSets: SET_NAMES, ledgers });
  }

  prepare(addresses: readonly Ip[]): string[] {
    // Do not retry after nftables was found unavailable. Every retry would make the kernel search for modules.
    if (this.unavailableReason !== undefined) return [];
    try {
      return this.#prepare(addresses);
    } catch (error) {
      if (!isUnsupported(error)) throw error;
      this.unavailableReason = error.message;
      return [];
    }
  }

  change(add: readonly Ip[], remove: readonly Ip[] = []): void {
    this.#run([...buildElementCommands("add", add), ...buildElementCommands("delete", remove)]);
  }

  reconcileRefusals(keys: readonly ServiceKey[]): string[] {
    if (this.unavailableReason !== undefined) return [];
    const elements = this.kernel.nftables.elements(...NAME, REFUSED.name) ?? [];
    const present = new Map(elements.map(({ key }) => [key.join(), key]));
    const missing = keys.filter((key) => !present.delete(toRefusalKey(key).join()));
    this.#run([
      ...changeKeys("add", TABLE, REFUSED, missing.map(toRefusalKey)),
      ...changeKeys("delete", TABLE, REFUSED, [...present.values()]),
    ]);
    return missing.map((key) => `${serviceName(key)} in ${TABLE_LABEL}`);
  }

  changeRefusals(add: readonly ServiceKey[], remove: readonly ServiceKey[]): void {
    // Deleting a missing element would fail the transaction, so add each element first.
    this.#run([
      ...changeKeys("add", TABLE, REFUSED, [...add, ...remove].map(toRefusalKey)),
      ...changeKeys("delete", TABLE, REFUSED, remove.map(toRefusalKey)),
    ]);
  }

  #run(commands: readonly Command[]): void {
    if (this.unavailableReason === undefined && commands.length > 0) applyCommands(this.kernel.nftables, commands);
  }

  remove(): void {
    if (this.unavailableReason !== undefined) return;
    try {
      this.#table.remove();
    } catch (error) {
      if (!isUnsupported(error)) throw error;
    }
  }

  #prepare(addresses: readonly Ip[]): string[] {
    const outline = this.#table.inspect();
    if (outline === undefined || !isIntact(outline)) {
      // Use a separate transaction to get a single clear error if the kernel lacks inet tables.
      if (outline === undefined) applyCommands(this.kernel.nftables, [addTable(TABLE)]);
      this.#table.rewrite((writer) => writer.replace([...TABLE_COMMANDS, ...buildElementCommands("add", addresses)]));
      this.#table.acceptChains();
      return [TABLE_LABEL];
    }
    const present = new Set(this.#readAddresses());
    const missing = addresses.filter((ip) => !present.delete(formatIp(ip)));
    this.change(missing, [...present].map(parseIp));
    return missing.map((ip) => `${formatIp(ip)} in ${TABLE_LABEL}`);
  }

  #readAddresses(): string[] {
    return FAMILIES.flatMap((family) => {
      const elements = this.kernel.nftables.elements(...NAME, VIPS[family].name) ?? [];
      return elements.flatMap(({ key }) => key[0] ?? []);
    });
  }
}

/** Returns true if all chains, rules and sets exist and no foreign rule has been inserted. */
function isIntact({ dormant, chains, sets }: NftOutline): boolean {
  const isChainIntact = ({ name, rules }: NamedChain): boolean => {
    const found = chains.find((chain) => chain.name === name);
    const names = rules.map((rule) => rule.name);
    return (
      found?.dropping === false &&
      !found.isAltered &&
      found.rules.length === names.length &&
      names.every((rule, at) => found.rules[at] === rule)
    );
  };
  return !dormant && CHAINS.every(isChainIntact) && SET_NAMES.every((name) => sets.includes(name));
}

/** Returns true if libnftables or kernel support for inet tables is missing. */
function isUnsupported(error: unknown): error is NetError {
  return error instanceof NetError && (error.code === "unavailable" || error.code === "unsupported");
}

function buildElementCommands(verb: "add" | "delete", addresses: readonly Ip[]): Command[] {
  return FAMILIES.flatMap((family) =>
    changeKeys(verb, TABLE, VIPS[family], toKeys(addresses.filter((ip) => ip.family === family).map(formatIp))),
  );
}

function toRefusalKey({ ip, protocol, port }: ServiceKey): Values {
  return [formatIp(ip), protocol, port];
}
