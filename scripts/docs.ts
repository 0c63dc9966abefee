import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { apiPage } from "./api-page.ts";
import { cliPage } from "./cli-page.ts";
import { findingsPage } from "./findings-page.ts";
import { l7CompatibilityPage } from "./l7-compatibility-page.ts";
import { metricsPage } from "./metrics-page.ts";
import { PACKET_PATH_PAGE, packetPathPage } from "./packet-path-page.ts";
import { settingsPage } from "./settings-page.ts";

/** The manual pages that `make docs` generates from the source, by path. */
export const GENERATED_PAGES: Readonly<Record<string, () => string>> = {
  "docs/reference/cli.md": cliPage,
  "docs/reference/l7-compatibility.md": l7CompatibilityPage,
  "docs/reference/findings.md": findingsPage,
  "docs/reference/settings.md": settingsPage,
  "docs/reference/api.md": apiPage,
  "docs/reference/metrics.md": metricsPage,
  [PACKET_PATH_PAGE]: packetPathPage,
};

if (import.meta.main) {
  for (const [path, render] of Object.entries(GENERATED_PAGES)) {
    writeFileSync(join(import.meta.dir, "..", path), render());
  }
}
