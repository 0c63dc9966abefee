import { readFileSync } from "node:fs";
import { join } from "node:path";
import { HOOKS, type Hook, type HookName } from "../kernel/packet-path/hooks.ts";
import { RULE_PRIORITIES, TC_PRIORITIES } from "../kernel/packet-path/identifiers.ts";

export const PACKET_PATH_PAGE = "kernel/packet-path/README.md";

/** The steps of the kernel and of other programs, for orientation (linux/netfilter_ipv4.h). */
const LANDMARKS: readonly (readonly [label: string, priority: number, hooks: readonly HookName[]])[] = [
  ["(conntrack)", -200, ["prerouting", "output"]],
  ["(IPVS)", -99, ["output"]],
  ["(host firewall)", 0, ["input", "forward", "output"]],
  ["(IPVS)", 99, ["input"]],
];

interface Step {
  /** The kernel runs all NAT chains of a hook at one priority. */
  readonly runsAt: number;
  readonly priority: number;
  readonly text: string;
}

function listChains(name: HookName, isBridge: boolean): Step[] {
  const natPriority = name === "prerouting" || name === "output" ? -100 : 100;
  return Object.entries(HOOKS).flatMap(([entry, hooks]) =>
    Object.values<Hook>(hooks)
      .filter((hook) => hook.name === name && hook.table.startsWith("bridge ") === isBridge)
      .map(({ type, priority, table }) => ({
        runsAt: type === "nat" ? natPriority : priority,
        priority,
        text: `${type.padEnd(7)}${entry.padEnd(21)}${table.replace("bridge ", "")}`,
      })),
  );
}

function formatSteps(steps: readonly Step[]): string[] {
  return steps
    .toSorted((a, b) => a.runsAt - b.runsAt || a.priority - b.priority)
    .map(({ priority, text }) => `${String(priority).padStart(6)}  ${text}`);
}

function drawHook(name: HookName): string[] {
  const landmarks = LANDMARKS.filter(([, , hooks]) => hooks.includes(name)).map(([text, priority]) => ({
    runsAt: priority,
    priority,
    text,
  }));
  return [name, ...formatSteps([...listChains(name, false), ...landmarks])];
}

function drawBridgeHook(name: HookName): string[] {
  return [`bridge ${name}`, ...formatSteps(listChains(name, true))];
}

function drawNumbers(title: string, numbers: Readonly<Record<string, number>>): string[] {
  return [title, ...formatSteps(Object.entries(numbers).map(([text, priority]) => ({ runsAt: 0, priority, text })))];
}

/** Draws stages below each other, beside a line that leads through all of them. */
function drawStages(...stages: readonly (readonly string[])[]): string[] {
  return stages.flatMap(([title, ...steps]) => [`● ${title}`, ...steps.map((step) => `│${step}`), "▼"]);
}

function drawBranch(condition: string, lines: readonly string[], end: string): string[] {
  return [`├─▶ ${condition}`, ...[...lines, end].map((line) => `│     ${line}`), "│"];
}

function drawPath(): string[] {
  const bridged = drawStages(drawBridgeHook("forward"), drawBridgeHook("postrouting"));
  return [
    ...drawStages(drawNumbers("tc ingress", TC_PRIORITIES), drawBridgeHook("prerouting")),
    ...drawBranch("to the same bridge; br_netfilter adds the IP hooks of forwarding", bridged, "tc egress"),
    ...drawStages(drawHook("prerouting"), drawNumbers("routing rules", RULE_PRIORITIES)),
    ...drawBranch("to this host", drawStages(drawHook("input"), ["local process"], drawHook("output")), "postrouting"),
    ...drawStages(drawHook("forward"), drawHook("postrouting")),
    "● tc egress, in the same order as tc ingress",
  ];
}

/** Returns the README of the packet path with a current diagram in its first text block. */
export function packetPathPage(): string {
  const page = readFileSync(join(import.meta.dir, "..", PACKET_PATH_PAGE), "utf8");
  const block = /(?<=^```text\n)[\s\S]*?(?=^```$)/m;
  if (!block.test(page)) throw new Error(`${PACKET_PATH_PAGE} has no text block for the diagram`);
  return page.replace(block, () => `${drawPath().join("\n")}\n`);
}
