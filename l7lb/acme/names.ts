const HOSTNAME_PATTERN = /^[a-z0-9_-]{1,63}(?:\.[a-z0-9_-]{1,63})+$/;
const MAX_HOSTNAME = 253;

/** The parsed setting `l7_acme_names`. */
export interface AcmeNames {
  readonly exact: readonly string[];
  /** The wildcard entries without their asterisk, such as `.apps.example.com`. The entry `*` is empty. */
  readonly suffixes: readonly string[];
  readonly invalid: readonly { readonly entry: string; readonly problem: string }[];
}

export function parseAcmeNames(text: string): AcmeNames {
  const entries = [...new Set(text.toLowerCase().split(/[\s,]+/))].filter((entry) => entry !== "");
  const isValid = (entry: string): boolean => entry === "*" || isHostname(entry.replace(/^\*\./, "a."));
  const valid = entries.filter(isValid);
  return {
    exact: valid.filter((entry) => !entry.startsWith("*")),
    suffixes: valid.filter((entry) => entry.startsWith("*")).map((entry) => entry.slice(1)),
    invalid: entries.filter((entry) => !isValid(entry)).map((entry) => ({ entry, problem: describeEntry(entry) })),
  };
}

/** Returns each exact name, and each entry of `hosts` that matches a wildcard. */
export function selectHostnames({ exact, suffixes }: AcmeNames, hosts: Iterable<string>): string[] {
  return [...exact, ...[...hosts].filter((host) => isHostname(host) && suffixes.some((each) => host.endsWith(each)))];
}

/** Returns true for a lowercase hostname with at least two labels, which is also safe as a file name. */
export function isHostname(name: string): boolean {
  return name.length <= MAX_HOSTNAME && HOSTNAME_PATTERN.test(name) && !/^[\d.]+$/.test(name);
}

/** Explains why `selectHostnames` omits a routed hostname. */
export function explainOmission(host: string): { readonly problem: string; readonly remedy: string } {
  const remedy = "to serve HTTPS, install your own certificate";
  if (isHostname(host))
    return {
      problem: "l7_acme_names has no matching entry",
      remedy: `${remedy}, or extend l7_acme_names with \`dcos-net config set\``,
    };
  if (host.startsWith("*"))
    return {
      problem: "the agent cannot order wildcard certificates",
      remedy: `${remedy}, or replace the wildcard in the VHOST label with hostnames that l7_acme_names matches`,
    };
  if (/^[\d.]+$|:/.test(host))
    return { problem: "the agent cannot order certificates for IP addresses", remedy: `${remedy} as default.pem` };
  if (!host.includes(".")) return { problem: "the agent cannot order certificates for single-label names", remedy };
  return {
    problem: `a certificate needs a valid DNS name of up to ${MAX_HOSTNAME} characters, with up to 63 in each label`,
    remedy,
  };
}

function describeEntry(entry: string): string {
  const start = `l7_acme_names has the invalid entry ${JSON.stringify(entry.slice(0, MAX_HOSTNAME))}`;
  if (/^[\d.]+$|^[\da-f]*:[\da-f:]*:/.test(entry)) return `${start}: IP addresses are not supported`;
  if (/\P{ASCII}/u.test(entry)) return `${start}: write international names in Punycode (xn--)`;
  return `${start}: expected a name such as www.example.com or *.example.com, or *`;
}
