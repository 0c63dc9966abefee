import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openLinux } from "../../kernel/linux.ts";
import { formatPrefix } from "../../lib/address.ts";
import { batchText } from "./batch-text.ts";
import { hostSpec, measureMs, runTool, serve } from "./host.ts";
import { firstSync, overlayBench } from "./overlay.ts";

// The host process for peers.ts (see host.ts).

/** Times the programming of the whole overlay, then removes it. */
export type Request = "program";

export interface Reply {
  /** Milliseconds. */
  readonly elapsed: number;
}

export interface Spec {
  readonly side: "dcosNet" | "baseline";
  readonly peers: number;
}

const { side, peers } = hostSpec<Spec>();
const bench = overlayBench(peers);

/** Each function returns the action to time, which builds the overlay in an empty namespace. */
const PROGRAM = { dcosNet: programDcosNet, baseline: programBaseline } as const;

function programDcosNet(): () => void {
  const kernel = openLinux();
  return () => kernel.apply(firstSync(bench));
}

function programBaseline(): () => void {
  const directory = mkdtempSync(join(tmpdir(), "dcos-net-bench-"));
  process.on("exit", () => rmSync(directory, { recursive: true, force: true }));
  const text = batchText(firstSync(bench));
  writeFileSync(join(directory, "ip"), text.ip);
  writeFileSync(join(directory, "ip6"), text.ip6);
  writeFileSync(join(directory, "bridge"), text.bridge);
  return () => {
    runTool(["ip", "-batch", join(directory, "ip")]);
    runTool(["ip", "-6", "-batch", join(directory, "ip6")]);
    runTool(["bridge", "-batch", join(directory, "bridge")]);
  };
}

/** Removes the rules and links. Deleting a link also deletes its addresses, routes, neighbors and FDB entries. */
function clear(): void {
  for (const operation of firstSync(bench)) {
    if (operation.do === "link.add") runTool(["ip", "link", "delete", operation.link.name]);
    if (operation.do === "rule.add") runTool(["ip", `-${operation.rule.family}`, "rule", "delete", "lookup", "42"]);
    if (operation.do === "route.add" && operation.route.unreachable)
      runTool(["ip", "route", "delete", "unreachable", formatPrefix(operation.route.dst)]);
  }
}

/** Counts kernel entries to verify that both sides did the same work. */
function countEntries(): Record<string, number> {
  const count = (...command: string[]): number => Bun.spawnSync(command).stdout.toString().split("\n").length - 1;
  return {
    routes4: count("ip", "-4", "route", "show", "table", "all", "proto", "171"),
    routes6: count("ip", "-6", "route", "show", "table", "all", "proto", "171"),
    neighbors: count("ip", "neighbor", "show", "nud", "permanent"),
    forwarding: Bun.spawnSync(["bridge", "fdb", "show"]).stdout.toString().split(" dst ").length - 1,
  };
}

function check(): void {
  const found = JSON.stringify(countEntries());
  const countRejected = (family: number) => bench.desired.claimed.filter(({ ip }) => ip.family === family).length;
  const wanted = JSON.stringify({
    routes4: 2 * peers + countRejected(4),
    routes6: peers + countRejected(6),
    neighbors: 2 * peers,
    forwarding: peers,
  });
  if (found !== wanted) throw new Error(`${side} programmed ${found}, expected ${wanted}`);
}

const program = PROGRAM[side]();
await serve<Request, Reply>(() => {
  const elapsed = measureMs(program);
  check();
  clear();
  return { elapsed };
});
