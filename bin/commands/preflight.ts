import type { Command } from "commander";
import { show } from "../../host/output.ts";
import { requireRoot } from "../../host/self.ts";
import { type App, EXIT } from "../app.ts";
import { type CheckResult, checkFirewall, preflight } from "../preflight.ts";

export function addPreflight(program: Command, app: App): void {
  program
    .command("preflight")
    .description("test this machine's kernel features; exits 1 if a required feature is missing")
    .option("--json", "print JSON")
    .action(({ json = false }: { json?: boolean }) => {
      requireRoot("test the kernel's features");
      const { config } = app.inspectSettings();
      const results = [...preflight(app.kernel), checkFirewall(app.kernel, config.host_firewall === "on")];
      show(app.out, json, results, formatResults);
      if (results.some(({ works, required }) => required && !works)) app.exitCode = EXIT.bad;
    });
}

/** Lists missing required features first, then missing optional ones, then working ones. */
function formatResults(results: readonly CheckResult[]): string[] {
  const rank = ({ works, required }: CheckResult) => (works ? 2 : required ? 0 : 1);
  return results.toSorted((a, b) => rank(a) - rank(b)).flatMap(formatResult);
}

function formatResult({ name, works, required, needed, problem, remedy }: CheckResult): string[] {
  if (works) return [`ok       ${name}: ${needed}`];
  return [`${required ? "MISSING " : "without "} ${name}: ${needed}`, `           ${problem}`, `           ${remedy}`];
}
