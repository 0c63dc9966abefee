/** The CLI equivalents of the data in the web UI. */
export const COMMANDS = {
  status: () => "dcos-net status",
  nodes: () => "dcos-net node ls",
  workload: (instance: string, node: string) => `dcos-net ps --wide ${quoteArgument(`${instance}@${node}`)}`,
  workloadsOfNode: (node: string) => `dcos-net ps --node=${quoteWord(node)}`,
  service: (name: string) => `dcos-net ps ${quoteArgument(name)}`,
  policies: () => "dcos-net policy ls",
  policy: (name: string) => `dcos-net policy show ${quoteArgument(name)}`,
  policyDenials: (name: string) => `dcos-net policy denied --policy=${quoteWord(name)}`,
  serviceDenials: (name: string) => `dcos-net policy denied --task=${quoteWord(name)}`,
  certificates: () => "dcos-net certificate ls",
  firstWorkload: () => "dcos-net compose up",
  firstPolicy: () => "dcos-net policy example",
  firstBalancer: () => "dcos-net publish",
  vips: () => "dcos-net vip ls",
  vip: (name: string) => `dcos-net vip show ${quoteArgument(name)}`,
  trace: (name: string) => `dcos-net trace vip ${quoteArgument(name)}`,
  traceUrl: (url: string) => `dcos-net trace l7 ${quoteArgument(url)}`,
  drains: () => "dcos-net drain ls",
  overlay: () => "dcos-net overlay show",
  address: (address: string) => `dcos-net overlay explain ${quoteArgument(address)}`,
  name: (name: string, type: string) => `dcos-net dns query ${quoteArgument(name)} ${quoteWord(type)}`,
  l7: () => "dcos-net l7 ls",
  zones: () => "dcos-net dns zones",
  facts: (kind: string, owner: string) => `dcos-net facts --kind ${kind} --owner=${quoteWord(owner)}`,
} as const;

/** Returns the equivalent of a traffic query, whose parameters are named like the command's options. */
export function formatTrafficCommand(parameters: Readonly<Record<string, string | undefined>>): string {
  const options = Object.entries(parameters).flatMap(([name, value]) => (value ? `--${name}=${quoteWord(value)}` : []));
  return ["dcos-net traffic", ...options].join(" ");
}

/** Quotes text as a single shell word. */
function quoteWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Quotes a positional argument, adding `--` if it looks like an option. */
function quoteArgument(text: string): string {
  return text.startsWith("-") ? `-- ${quoteWord(text)}` : quoteWord(text);
}
