import type { Command } from "commander";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { COMMIT, VERSION } from "../../lib/version.ts";

/** `dcos-net version`: like `--version`, but also reports the commit. */
export function addVersion(program: Command, { out }: App): void {
  program
    .command("version")
    .description("print the version and the commit it was built from")
    .option("--json", "print JSON")
    .action(({ json = false }: { json?: boolean }) => {
      show(out, json, { version: VERSION, commit: COMMIT }, ({ version }) => [version]);
      // Scripts rely on standard output containing only the version number.
      if (!json) out.note(`commit ${COMMIT}`);
    });
}
