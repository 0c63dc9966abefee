import { NetError } from "../../lib/error.ts";
import { AGENT_UNIT } from "../host/migration.ts";
import { PUBLISHER_UNIT, PUBLISHER_UNIT_FILE } from "../host/publisher.ts";
import { differsFromFile, writeSettings } from "./settings-file.ts";
import type { Report, StepContext, UndoContext } from "./step.ts";
import { isSwitched, planPublisher } from "./switch.ts";

// These functions run while systemd is starting the DC/OS unit, so they must never wait for another unit.

/**
 * Rewrites the derived settings. In the DC/OS mode, the agent reads them when it starts next. If the agent would reject
 * the new settings, keeps the previous ones and throws a NetError `invalid`, so that the host keeps its DNS.
 */
export async function refreshSettings({ host, found, journal }: StepContext, report: Report): Promise<void> {
  const hasChanged = differsFromFile(host.files, host.configFile, found.settings);
  const [obstacle] = found.obstacles;
  if (hasChanged && obstacle !== undefined) {
    const reason = `${obstacle.what}; the agent keeps its previous settings`;
    throw new NetError("invalid", { tried: "apply the DC/OS configuration", reason, remedy: obstacle.remedy });
  }
  await writeSettings(host.files, journal, host.configFile, found);
  if (!hasChanged) return;
  report("agent settings updated");
  if (journal.mode === "full" && host.units.isActive(AGENT_UNIT))
    await host.units.control("try-restart", AGENT_UNIT, "--no-block");
}

/** Regenerates the publisher's unit and starts it. Restarts a running publisher only if its unit has changed. */
export async function refreshPublisher(context: UndoContext, report: Report): Promise<void> {
  const { files, units } = context.host;
  if (!isSwitched(files)) return;
  const text = planPublisher(context);
  if (text !== undefined && (await context.journal.replace(PUBLISHER_UNIT_FILE, text, 0o644))) {
    await units.reload();
    await units.control("restart", PUBLISHER_UNIT, "--no-block");
    report("publisher unit updated");
  } else if (files.stat(PUBLISHER_UNIT_FILE) !== undefined) await units.control("start", PUBLISHER_UNIT, "--no-block");
}
