import type { Config } from "../../agent/config/config.ts";
import { listClosedPorts } from "../../diagnosis/agent/closed-ports.ts";
import { ForeignRules } from "../../diagnosis/agent/foreign-rules.ts";
import { describeClosedPort } from "../../diagnosis/rules/firewall.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import type { PoolProblem } from "../../l7lb/report.ts";
import { messageOf } from "../../lib/error.ts";

/** Returns a note for each closed port. The agent's findings cannot serve, because a dry run must also show them. */
export function checkFirewall(kernel: Kernel, config: Config, nodeAddress: string): PoolProblem[] {
  const note = (problem: string, remedy: string): PoolProblem => ({
    object: "firewall",
    problem,
    remedy,
    isNote: true,
  });
  try {
    const closed = listClosedPorts(kernel, new ForeignRules(kernel), config, nodeAddress);
    return closed.map(describeClosedPort).map(({ cause, remedy }) => note(cause, remedy));
  } catch (error) {
    return [note(`cannot check the rules: ${messageOf(error)}`, "make sure that the load balancer's ports are open")];
  }
}
