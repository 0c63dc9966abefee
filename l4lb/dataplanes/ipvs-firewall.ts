import type { Kernel } from "../../kernel/kernel.ts";
import type { NftOutline } from "../../kernel/nft/nftables.ts";
import type { LedgerStore } from "../../kernel/packet-path/drift/chain-ledger.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { FAMILIES, type Family, formatIp, type Ip, parseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { type ServiceKey, serviceName } from "../service.ts";
import { buildLocalUdpNat, LINKS_SET, MASQUERADE_RULES } from "./masquerade.ts";
import { IPVS_TABLE } from "./table-names.ts";

const TABLE = `inet ${IPVS_TABLE}`;
const NAME = ["inet", IPVS_TABLE] as const;
const SET = { 4: "vips4", 6: "vips6" } as const;
/** The services whose new connections this table refuses in place of IPVS. */
const REFUSED_SET = "refused4";
/** The discard port. Marks the redirected packets, so that the input chain can tell them from backend traffic. */
const REFUSAL_PORT = 9;
/** Set definitions by name. */
const SETS: Readonly<Record<string, string>> = {
  [SET[4]]: "type ipv4_addr ;",
  [SET[6]]: "type ipv6_addr ;",
  [REFUSED_SET]: "type ipv4_addr . inet_proto . inet_service ;",
  links: LINKS_SET,
};

/** Maximum elements per command. nft parses long commands slowly. */
const MAX_ELEMENTS = 1000;

interface Chain {
  readonly name: string;
  /** Set only for base chains. */
  readonly hook?: string;
  /** Rules by name. The name is stored as the rule's comment, so drift detection need not parse rules. */
  readonly rules: Readonly<Record<string, string>>;
}

const FAMILY_KEYWORD = { 4: "ip", 6: "ip6" } as const;

const IS_REDIRECTED = `ct status dnat ct direction original ct original ip daddr @${SET[4]}`;

/** Priorities are relative to host port DNAT (-100), IPVS (-98 on output, 99 on input) and SNAT (100). */
const CHAINS: readonly Chain[] = [
  // Translating a virtual IP to itself (an identity DNAT) prevents later DNAT rules from matching. Virtual IPs are
  // local addresses, so a host port with the same number would otherwise capture their traffic.
  { name: "prerouting", hook: "type nat hook prerouting priority -110 ;", rules: buildDnatRules() },
  { name: "output", hook: "type nat hook output priority -110 ;", rules: buildDnatRules() },
  // Replies must pass through this node, which restores the virtual IP as their source.
  { name: "translated", rules: Object.fromEntries(MASQUERADE_RULES.map(({ name, text }) => [name, text])) },
  {
    name: "postrouting",
    hook: "type nat hook postrouting priority 90 ;",
    rules: perFamily((family) => ({
      // A packet that still has the address is for another port, which belongs to the host that really has the address.
      untranslated: `${FAMILY_KEYWORD[family]} daddr @${SET[family]} return`,
      translated: `ct original ${FAMILY_KEYWORD[family]} daddr @${SET[family]} goto translated`,
    })),
  },
  {
    name: "local",
    hook: "type nat hook input priority 100 ;",
    rules: perFamily((family) => {
      const word = FAMILY_KEYWORD[family];
      return {
        udp: `ct original ${word} daddr @${SET[family]} ${word} daddr != @${SET[family]} ${buildLocalUdpNat(word)}`,
      };
    }),
  },
  // Packets that IPVS did not consume are for ports with no service. Host processes must not answer them.
  {
    name: "input",
    hook: "type filter hook input priority 110 ;",
    rules: {
      ...perFamily((family) => {
        const toVip = `ct direction original ${FAMILY_KEYWORD[family]} daddr @${SET[family]}`;
        return { reset: `${toVip} meta l4proto tcp reject with tcp reset`, refuse: `${toVip} meta l4proto udp reject` };
      }),
      "reset redirected": `tcp dport ${REFUSAL_PORT} ${IS_REDIRECTED} reject with tcp reset`,
      "refuse redirected": `udp dport ${REFUSAL_PORT} ${IS_REDIRECTED} reject`,
    },
  },
];

/**
 * The kernel sends no ICMP error from an IPv4 address that is local for only one port. A redirect lets the node reject
 * the packet at its own address, and connection tracking restores the virtual IP in the error.
 */
function buildDnatRules(): Chain["rules"] {
  const isRefused = `meta l4proto { tcp, udp } ip daddr . meta l4proto . th dport @${REFUSED_SET}`;
  const identityRules = perFamily((family) => {
    const word = FAMILY_KEYWORD[family];
    return { keep: `${word} daddr @${SET[family]} dnat ${word} to ${word} daddr` };
  });
  return { "redirect IPv4": `${isRefused} redirect to :${REFUSAL_PORT}`, ...identityRules };
}

function perFamily(rules: (family: Family) => Readonly<Record<string, string>>): Record<string, string> {
  const named = FAMILIES.flatMap((family) =>
    Object.entries(rules(family)).map(([name, text]) => [`${name} IPv${family}`, text]),
  );
  return Object.fromEntries(named);
}

/** The table's contents, with empty address sets. */
const TABLE_COMMANDS: readonly string[] = [
  ...Object.entries(SETS).map(([name, definition]) => `add set ${TABLE} ${name} { ${definition} }`),
  ...CHAINS.flatMap(({ name, hook, rules }) => [
    `add chain ${TABLE} ${name}${hook === undefined ? "" : ` { ${hook} }`}`,
    ...Object.entries(rules).map(([rule, text]) => `add rule ${TABLE} ${name} ${text} comment "${rule}"`),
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
    this.#table = new ManagedTable(kernel.nftables, IPVS_TABLE, { ignoredSets: Object.keys(SETS), ledgers });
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
    const elements = this.kernel.nftables.elements(...NAME, REFUSED_SET) ?? [];
    const present = new Set(elements.map(({ key }) => key.join(" . ")));
    const missing = keys.filter((key) => !present.delete(formatRefusal(key)));
    this.#run([
      ...buildSetCommands("add", REFUSED_SET, missing.map(formatRefusal)),
      ...buildSetCommands("delete", REFUSED_SET, [...present]),
    ]);
    return missing.map((key) => `${serviceName(key)} in table ${TABLE}`);
  }

  changeRefusals(add: readonly ServiceKey[], remove: readonly ServiceKey[]): void {
    // Deleting a missing element would fail the transaction, so add each element first.
    this.#run([
      ...buildSetCommands("add", REFUSED_SET, [...add, ...remove].map(formatRefusal)),
      ...buildSetCommands("delete", REFUSED_SET, remove.map(formatRefusal)),
    ]);
  }

  #run(commands: readonly string[]): void {
    if (this.unavailableReason === undefined && commands.length > 0) this.kernel.nftables.run(commands);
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
      if (outline === undefined) this.kernel.nftables.run([`add table ${TABLE}`]);
      this.#table.rewrite((writer) => writer.replace([...TABLE_COMMANDS, ...buildElementCommands("add", addresses)]));
      this.#table.acceptChains();
      return [`table ${TABLE}`];
    }
    const present = new Set(this.#readAddresses());
    const missing = addresses.filter((ip) => !present.delete(formatIp(ip)));
    this.change(missing, [...present].map(parseIp));
    return missing.map((ip) => `${formatIp(ip)} in table ${TABLE}`);
  }

  #readAddresses(): string[] {
    return FAMILIES.flatMap((family) => {
      const elements = this.kernel.nftables.elements(...NAME, SET[family]) ?? [];
      return elements.flatMap(({ key }) => key[0] ?? []);
    });
  }
}

/** Returns true if all chains, rules and sets exist and no foreign rule has been inserted. */
function isIntact({ dormant, chains, sets }: NftOutline): boolean {
  const isChainIntact = ({ name, rules }: Chain): boolean => {
    const found = chains.find((chain) => chain.name === name);
    const names = Object.keys(rules);
    return (
      found?.dropping === false &&
      !found.isAltered &&
      found.rules.length === names.length &&
      names.every((rule, at) => found.rules[at] === rule)
    );
  };
  return !dormant && CHAINS.every(isChainIntact) && Object.keys(SETS).every((name) => sets.includes(name));
}

/** Returns true if libnftables or kernel support for inet tables is missing. */
function isUnsupported(error: unknown): error is NetError {
  return error instanceof NetError && (error.code === "unavailable" || error.code === "unsupported");
}

function buildElementCommands(verb: "add" | "delete", addresses: readonly Ip[]): string[] {
  return FAMILIES.flatMap((family) =>
    buildSetCommands(verb, SET[family], addresses.filter((ip) => ip.family === family).map(formatIp)),
  );
}

function buildSetCommands(verb: "add" | "delete", set: string, elements: readonly string[]): string[] {
  const commands: string[] = [];
  for (let start = 0; start < elements.length; start += MAX_ELEMENTS) {
    commands.push(`${verb} element ${TABLE} ${set} { ${elements.slice(start, start + MAX_ELEMENTS).join(", ")} }`);
  }
  return commands;
}

function formatRefusal({ ip, protocol, port }: ServiceKey): string {
  return `${formatIp(ip)} . ${protocol} . ${port}`;
}
