import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { SERVER_PORT } from "../../kernel/packet-path/rules/agent-fields.ts";
import { hasDirection } from "../../kernel/packet-path/rules/agent-statements.ts";
import { DESTINATION, INPUT_LINK, PROTOCOL } from "../../kernel/packet-path/rules/fields.ts";
import { is } from "../../kernel/packet-path/rules/statements.ts";
import { parseIp, parsePrefix } from "../../lib/address.ts";
import type { PolicyProtocol } from "../model.ts";
import { listDeciding, type Selection } from "../selection.ts";
import { buildServiceRules, hooked } from "./base-chains.ts";
import { PROTOCOLS, protocolPortKey, rangeOf, serviceKey } from "./keys.ts";
import type { Member } from "./member.ts";
import { type Chain, type Entry, sharedChain, type TableSet } from "./objects.ts";
import type { RuleChains } from "./rule-chains.ts";
import { defineSets, SERVICE } from "./sets.ts";
import { accept, dispatch, goto, inRange, isProtocol } from "./statements.ts";
import type { VerdictChains } from "./verdict-chains.ts";
import { listJumps } from "./workload-entries.ts";

// Docker's proxy serves the IPv6 clients of a container that has only IPv4. The proxy's own connection comes from the
// node and is always allowed, so the client's connection to the proxy is judged by the container's ingress rules.

/** A host port on which the proxy accepts IPv6 clients. */
export interface ProxiedPort {
  readonly protocol: PolicyProtocol;
  readonly hostPort: number;
  /** Absent or `::` for all addresses of the host. */
  readonly hostIp?: string;
  readonly containerPort: number;
  /** The container's IPv4 address. */
  readonly address: string;
}

/** The workload behind a port, and the policies that select it. */
export interface ProxiedWorkload {
  readonly member: Member;
  readonly selections: readonly Selection[];
}

const PORTS: TableSet = { name: "proxied_ports", key: ["inet_proto", "inet_service"], data: "verdict" };
const BOUND_PORTS = defineSets("proxied_bound", { key: SERVICE, data: "verdict" })[6];

export function buildProxyChain(): Chain {
  const ports: Chain = {
    name: "proxied",
    rules: [
      [is(INPUT_LINK, "lo"), accept],
      ...buildServiceRules(6, (key) => [dispatch(key, BOUND_PORTS)]),
      ...PROTOCOLS.map((protocol) => [isProtocol(protocol), dispatch([PROTOCOL, SERVER_PORT], PORTS)]),
    ],
  };
  const isIpv6 = inRange(DESTINATION, rangeOf(parsePrefix("::/0")));
  return hooked("input_ingress", HOOKS.policy.input, [[isIpv6, hasDirection("original"), goto(ports)]]);
}

/** Returns the element that refuses the clients that the workload's ingress rules do not allow. */
export function buildProxyEntry(
  { protocol, hostPort, hostIp = "::", containerPort, address }: ProxiedPort,
  { member, selections }: ProxiedWorkload,
  rules: RuleChains,
  verdicts: VerdictChains,
): Entry {
  const deciding = listDeciding(selections, "ingress");
  const target = { protocol, container: containerPort, address };
  const allowing = deciding.map((policy) => rules.proxiedIngress(policy, member, target));
  const otherwise =
    deciding[0] === undefined ? accept : goto(verdicts[deciding[0].mode === "enforce" ? "refuse" : "audit"]);
  const chain = sharedChain(
    "proxied_port",
    [...listJumps(allowing), otherwise].map((verdict) => [verdict]),
  );
  return { ...locate(protocol, hostPort, hostIp), chain };
}

/** Closes the port of a container that has no identity yet. */
export function buildClosedProxyEntry(
  { protocol, hostPort, hostIp = "::" }: ProxiedPort,
  { discard }: VerdictChains,
): Entry {
  return { ...locate(protocol, hostPort, hostIp), chain: discard };
}

function locate(protocol: PolicyProtocol, port: number, hostIp: string): Entry {
  const ip = parseIp(hostIp);
  if (ip.value === 0n) return { set: PORTS, key: protocolPortKey(protocol, port) };
  return { set: BOUND_PORTS, key: serviceKey(ip, protocol, port) };
}
