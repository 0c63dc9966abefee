import type { Hop } from "./hop.ts";

// A hop whose evidence names no fix gets a next step from the probes that passed and failed.

const SMALLER_MTU =
  "small packets pass, so a link on the path probably has a smaller MTU, and its ICMP messages about that do not " +
  "arrive: allow those messages in the firewalls on the path, or lower the MTU of this host's route to the destination";
const BY_HOP: Readonly<Record<string, string>> = {
  size: SMALLER_MTU,
  name: "check the spelling of the name, and list the cluster's names with `dcos-net dns names`",
  upstream: "check the resolver and the path to it",
  task: "check the task with `dcos-net ps --all`, and in its scheduler or runtime",
  answer: "check the log of the application that accepted the connection",
  filter: "check the networks of both ends with `dcos-net network ls`",
  tunnel: "check the peer with `dcos-net encryption status`",
  route: "compare the routes of the origin with its network configuration",
};

/** Returns the hops with a suggested fix for each broken one. */
export function addNextSteps(hops: readonly Hop[]): Hop[] {
  const pingsPass = hops.some(({ hop, verified }) => hop === "ping" && verified);
  return hops.map((hop) => (hop.ok || hop.remedy !== undefined ? hop : { ...hop, remedy: suggest(hop, pingsPass) }));
}

function suggest({ hop, result, explanation, isSizeLimit }: Hop, pingsPass: boolean): string {
  if (isSizeLimit) return SMALLER_MTU;
  if (explanation?.kind === "rule" || explanation?.kind === "drop" || explanation?.kind === "diverted")
    return `check the configuration of node ${explanation.node} at the point that this hop names`;
  if (result === "ECONNREFUSED")
    return "check that the server listens on this address and port, and that no firewall rejects the connection";
  if (result !== undefined && pingsPass)
    return "the host answers pings, so check the firewalls on the path and on that host for this port";
  if (result !== undefined || hop === "ping")
    return "check that the destination is running, and that the firewalls on the path allow this traffic";
  return BY_HOP[hop] ?? "look for the cause in the findings of `dcos-net status`";
}
