import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { hasOutdatedJournal } from "../../host/migration.ts";
import { readRefreshFailure } from "../../host/refresh-failure.ts";
import { MIGRATION_RULES, type MigrationObservations } from "../findings.ts";
import { MIGRATION_STATE, PUBLISHER_STATE } from "../state.ts";

const FINDINGS: FeatureFindings<MigrationObservations> = {
  rules: MIGRATION_RULES,
  observe: (state) => ({ publisher: PUBLISHER_STATE.read(state), migration: MIGRATION_STATE.read(state) }),
};

/**
 * The systemd units of a host that was migrated from DC/OS. The feature is always enabled, because the settings of a
 * host with an outdated journal do not mention the migration.
 */
export const dcosUnitsFeature: Feature = {
  name: "dcos_units",
  async start({ config, files, clock, retries }) {
    const migration = { isOutdated: hasOutdatedJournal(files, config.state_dir) };
    if (config.migration_mode === "none" && !migration.isOutdated) return {};
    const { PublisherSupervisor, runSystemctl } = await import("./publisher.ts");
    const supervisor = new PublisherSupervisor({ config, files, clock, retries, systemctl: runSystemctl });
    return {
      state: {
        ...PUBLISHER_STATE.provide(() => supervisor.report()),
        ...MIGRATION_STATE.provide(() => ({ ...migration, refreshFailure: readRefreshFailure(files) })),
      },
      reload: () => supervisor.reload(),
      stop: () => supervisor.stop(),
    };
  },
  findings: FINDINGS,
  commands: () => require("../../cli/commands.ts") as typeof import("../../cli/commands.ts"),
};
