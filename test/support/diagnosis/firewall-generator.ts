/** The packet that the generated rules are about. Its addresses depend on the family. */
export const PROBE_PORTS = { source: 64_001, destination: 64_000 } as const;

const withBothOperators = (match: string): string[] => [match.replace(" != ", " "), match];

/** Conditions that the evaluator must decide. */
export const DECIDABLE_MATCHES: readonly string[] = [
  ...[
    "tcp dport != { 22, 62501 }",
    "tcp dport != 64000",
    "tcp dport != 1-1024",
    "sctp dport != 22",
    "icmp type != echo-request",
    "ip6 saddr != ::1",
    "ip6 daddr != ::2-::ff",
    "ip6 saddr != fd00::/8",
    "udp dport != 64000",
    "udp sport != 64000",
    "udp dport != { 53, 123 }",
    "th dport != 60000-65000",
    "ip saddr != 127.0.0.0/8",
    "ip daddr != { 10.0.0.0/8, 127.0.0.1 }",
    "ip protocol != tcp",
    "ip6 nexthdr != udp",
    "meta l4proto != udp",
    "meta l4proto != 6-17",
    "meta nfproto != ipv6",
    'iifname != "l*"',
    'iifname != { "eth0", "lo" }',
    'oifname != "out*"',
    "ct state != new",
    "ct state != untracked",
    "ct state != { established, related }",
  ].flatMap(withBothOperators),
  "ct state established,related",
  "ct status dnat",
];

/** Conditions that the evaluator may leave to the kernel. None of them depends on chance or time. */
export const OPAQUE_MATCHES: readonly string[] = [
  ...[
    "ip saddr . tcp dport != { 127.0.0.1 . 22 }",
    "ether saddr != 00:00:00:00:00:00",
    "@th,16,16 != 64000",
    "ct state != new,related",
    "meta mark != 0",
    "th dport != @ports",
    "fib daddr type != local",
  ].flatMap(withBothOperators),
  "meta length > 2000",
  "limit rate 1000/second",
  "limit rate over 1000/second",
  "quota over 1000 mbytes",
  "add @flood { th dport limit rate over 1000/second }",
];

const ACTIONS = ["counter", "counter", "meta mark set 1", "meta mark set 1", "th dport set 9"];
const VERDICTS = ["accept", "drop", "drop", "reject", "return", "continue"];
const CHAINS = 3;

/** Returns the nft commands for one table with the sets that the conditions use. */
export function declareTable(table: string, flags = ""): string[] {
  return [
    `add table ${table} { ${flags} }`,
    `add set ${table} ports { type inet_service ; elements = { 64000 } ; }`,
    `add set ${table} flood { type inet_service ; flags dynamic ; }`,
  ];
}

/** Generates filters for one hook: up to two tables with jumps, gotos, verdict maps and a random policy. */
export function generateRuleset(random: () => number, hook: string): string[] {
  const pick = <T>(values: readonly T[]): T => values[Math.floor(random() * values.length)] as T;
  const repeat = <T>(max: number, create: () => T): T[] =>
    Array.from({ length: Math.floor(random() * (max + 1)) }, create);
  // Chains jump only to later chains, because the kernel rejects loops.
  const verdict = (chain: number): string =>
    chain < CHAINS - 1 && random() < 0.35
      ? `${pick(["jump", "goto"])} c${pick([chain + 1, CHAINS - 1])}`
      : pick(VERDICTS);
  const mapVerdict = (chain: number): string => verdict(chain).replace("reject", "drop");
  const ending = (chain: number): string => {
    const kind = random();
    if (kind < 0.1) return pick(ACTIONS);
    if (kind < 0.75) return verdict(chain);
    const [key, first, second] = pick([
      ["ct state", "established", "new"],
      ["th dport", "53", "60000-65000"],
      ["th dport", pick(["53", "64000"]), "*"],
      ["meta mark", "0", "1"],
      ["iifname", '"eth0"', '"lo"'],
    ]);
    return `${key} vmap { ${first} : ${mapVerdict(chain)}, ${second} : ${mapVerdict(chain)} }`;
  };
  // nft rejects a rule that matches headers of conflicting protocols, so only the first condition may select one.
  const conditions = (): string[] =>
    repeat(2, () => pick(random() < 0.7 ? DECIDABLE_MATCHES : OPAQUE_MATCHES)).filter(
      (match, index) => index === 0 || /^(?:ct|[io]ifname|meta mark|limit|quota|fib) /.test(match),
    );
  return ["inet early", "inet late"]
    .slice(0, pick([1, 2]))
    .flatMap((table, priority) => [
      ...declareTable(table, random() < 0.05 ? "flags dormant ;" : ""),
      `add chain ${table} c0 { type filter hook ${hook} priority ${priority} ; policy ${pick(["accept", "drop"])} ; }`,
      ...Array.from({ length: CHAINS - 1 }, (_, index) => `add chain ${table} c${index + 1}`),
      ...Array.from({ length: CHAINS }, (_, chain) =>
        repeat(3, () => `add rule ${table} c${chain} ${conditions().join(" ")} ${ending(chain)}`),
      ).flat(),
    ]);
}
