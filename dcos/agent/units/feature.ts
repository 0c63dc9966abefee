import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { hasLegacyJournal } from "../../host/migration.ts";
import { readRefreshFailure } from "../../host/refresh-failure.ts";
import { MIGRATION_RULES, type MigrationObservations } from "../findings.ts";

const FINDINGS: FeatureFindings<MigrationObservations> = {
  rules: MIGRATION_RULES,
  observe: (state) => ({ publisher: state.publisher(), migration: state.migration() }),
};

/**
 * The systemd units of a host that was migrated from DC/OS. The feature is always enabled, because the settings of a
 * host that release a5a9f4e migrated do not mention the migration.
 */
export const dcosUnitsFeature: Feature = {
  name: "dcos_units",
  since: "0.3.0",
  async start({ config, files, clock, retries }) {
    const migration = { isOutdated: hasLegacyJournal(files, config.state_dir) };
    if (config.migration_mode === "none" && !migration.isOutdated) return { stop() {} };
    const { PublisherSupervisor, runSystemctl } = await import("./publisher.ts");
    const supervisor = new PublisherSupervisor({ config, files, clock, retries, systemctl: runSystemctl });
    return {
      state: {
        publisher: () => supervisor.report(),
        migration: () => ({ ...migration, refreshFailure: readRefreshFailure(files) }),
      },
      reload: () => supervisor.reload(),
      stop: () => supervisor.stop(),
    };
  },
  findings: FINDINGS,
};
