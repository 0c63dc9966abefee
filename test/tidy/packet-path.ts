import { isShipped } from "./layers.ts";
import { importsOf, type SourceFile, withoutComments } from "./source.ts";

const OWNER = "kernel/packet-path/";
/** These files of the flow cache decode nftables rules or lay out map entries, with field names that mislead too. */
const DECODERS = /^overlay\/flow-cache\/(?:sites\/(?:expressions|ruleset)|kernel\/layout)\.ts$/;
/** These directories number netlink attributes, whose names resemble those of the identifiers. */
const WIRE_LEVEL =
  /^kernel\/(?:nft|netlink|routing|system|conntrack|ipvs|sockets)\/|^kernel\/trace\/(?:message|base-chains)\.ts$/;

/** Zero stands for no mark and for the default metric. */
const NUMBER = String.raw`-?(?!0\b)\d\w*`;
const NFT_ACTION = "(?:add|create|insert|replace|delete|flush) (?:table|chain|rule|set|map|element)";
/** A family, or a template's placeholder for one. */
const NFT_FAMILY = String.raw`(?:inet|ip6?|bridge|netdev|arp|\$\{[^}]*\})`;
const FORBIDDEN: readonly (readonly [what: string, pattern: RegExp])[] = [
  ["a hook priority", /\bhook \S+ (?:device \S+ )?priority\b|\bas Hook\b/],
  ["a priority", new RegExp(String.raw`\bconst \w*PRIORITY = ${NUMBER}|(?<!"SRV", )\bpriority(?::| [=!]==) ${NUMBER}`)],
  [
    "a mark",
    new RegExp(String.raw`\bconst (?:\w+_)?(?:FW)?MARK = ${NUMBER}|\b(?:mark|(?!highWater)\w+Mark): ${NUMBER}`),
  ],
  [
    "a routing table number",
    new RegExp(String.raw`\bconst (?!MAX_)(?:\w+_)?TABLE = ${NUMBER}|\btable(?::| [=!]==) ${NUMBER}`),
  ],
  ["an nft command", new RegExp(`["\`]${NFT_ACTION} ${NFT_FAMILY} `)],
  ["a call that accepts nft syntax", /\b(?:nft|nftables)\.run\(/],
];

/** The modules that can turn any text or bytes into a rule, and the other files that may call them. */
const RESTRICTED: Readonly<Record<string, RegExp>> = {
  [`${OWNER}rules/syntax.ts`]: /^$/,
  [`${OWNER}rules/external.ts`]: /^firewall\/(?:portmap-rules|recorded-rules)\.ts$/,
  "kernel/nft/expression.ts": /^kernel\//,
  "kernel/nft/batch.ts": /^kernel\//,
};

/** Finds the numbers that belong in the packet path's registry, and the rules that bypass its builder. */
export function checkPacketPath(files: readonly SourceFile[]): string[] {
  return files
    .filter((file) => isShipped(file) && !file.path.startsWith(OWNER))
    .flatMap((file) => [...findDefinitions(file), ...findRestrictedImports(file)]);
}

function findDefinitions({ path, text }: SourceFile): string[] {
  if (WIRE_LEVEL.test(path) || DECODERS.test(path)) return [];
  const code = withoutComments(text);
  return FORBIDDEN.flatMap(([what, pattern]) => {
    const found = pattern.exec(code)?.[0];
    return found === undefined ? [] : `${path} has ${what} outside ${OWNER}: ${found}`;
  });
}

function findRestrictedImports(file: SourceFile): string[] {
  return importsOf(file)
    .filter(({ target = "", typeOnly }) => !typeOnly && RESTRICTED[target]?.test(file.path) === false)
    .map(({ target }) => `${file.path} bypasses the rule builder with ${target}`);
}
