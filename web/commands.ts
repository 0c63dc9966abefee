/** The CLI equivalents of the data in the web UI. */
export const COMMANDS = {
  status: () => "dcos-net status",
  nodes: () => "dcos-net node ls",
  tasks: (name: string) => `dcos-net task ls --name=${quoted(name)}`,
  tasksOfNode: (node: string) => `dcos-net task ls --node=${quoted(node)}`,
  vips: () => "dcos-net vip ls",
  vip: (name: string) => `dcos-net vip show ${argument(name)}`,
  trace: (name: string) => `dcos-net trace vip ${argument(name)}`,
  drains: () => "dcos-net drain ls",
  overlay: () => "dcos-net overlay show",
  address: (address: string) => `dcos-net overlay explain ${argument(address)}`,
  name: (name: string, type: string) => `dcos-net dns query ${argument(name)} ${quoted(type)}`,
  l7: () => "dcos-net l7 ls",
  zones: () => "dcos-net dns zones",
  facts: (kind: string, owner: string) => `dcos-net facts --kind ${kind} --owner=${quoted(owner)}`,
} as const;

/** Quotes text as a single shell word. */
function quoted(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Quotes a positional argument, adding `--` if it looks like an option. */
function argument(text: string): string {
  return text.startsWith("-") ? `-- ${quoted(text)}` : quoted(text);
}
