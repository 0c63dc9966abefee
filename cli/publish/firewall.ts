import type { Config } from "../../agent/config/config.ts";
import { listClosedPorts } from "../../diagnosis/agent/closed-ports.ts";
import { ForeignRules } from "../../diagnosis/agent/foreign-rules.ts";
import type { ClosedPort } from "../../diagnosis/observations.ts";
import { describeClosedPort } from "../../diagnosis/rules/firewall.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { messageOf, tryOr } from "../../lib/error.ts";
import type { HostnameState } from "./hostnames.ts";
import type { Outcome } from "./wait.ts";

/** Throws if the rules cannot be read. */
export type ClosedPortReader = () => readonly ClosedPort[];

/** The reader lists the host's rules again only if they have changed. */
export function createClosedPortReader(kernel: Kernel, config: Config, nodeAddress: string): ClosedPortReader {
  const rules = new ForeignRules(kernel);
  return () => listClosedPorts(kernel, rules, config, nodeAddress);
}

/** Adds the host's firewall to an outcome. The agent's findings cannot serve, because a dry run must also show them. */
export function checkFirewall(outcome: Outcome, readClosedPorts: ClosedPortReader, config: Config): Outcome {
  try {
    return addClosedPorts(outcome, readClosedPorts(), config);
  } catch (error) {
    const problem = `cannot check the rules: ${messageOf(error)}`;
    const remedy = "make sure that the load balancer's ports are open";
    return { ...outcome, problems: [{ object: "firewall", problem, remedy, isNote: true }, ...outcome.problems] };
  }
}

/** `checkFirewall` reports rules that cannot be read. */
export function isHttpsClosed(readClosedPorts: ClosedPortReader, config: Config): boolean {
  return tryOr(readClosedPorts, []).some(({ port }) => port === config.l7_https_port);
}

/** A closed port is only a note if the other one is open, and no hostname's URL needs it. */
export function addClosedPorts(
  { hostnames, problems }: Outcome,
  closed: readonly ClosedPort[],
  { l7_http_port, l7_https_port }: Pick<Config, "l7_http_port" | "l7_https_port">,
): Outcome {
  const portOf = ({ url }: HostnameState): number => (url.startsWith("https:") ? l7_https_port : l7_http_port);
  const isClosed = (port: number): boolean => closed.some((each) => each.port === port);
  const isAllClosed = [l7_http_port, l7_https_port].every((port) => port === 0 || isClosed(port));
  const blocked = closed.map((each) => {
    const { cause, remedy } = describeClosedPort(each);
    const isNeeded = isAllClosed || hostnames.some((hostname) => portOf(hostname) === each.port);
    return { object: "firewall", problem: cause, remedy, ...(!isNeeded && { isNote: true }) } as const;
  });
  return {
    hostnames: hostnames.map((each) => {
      const { hostname, url } = each;
      // The note about a missing certificate would read as the cause.
      const cause = each.state === "http-only" ? { hostname, url } : each;
      return isClosed(portOf(each)) ? { ...cause, state: "failed" } : each;
    }),
    problems: [...blocked, ...problems],
  };
}
