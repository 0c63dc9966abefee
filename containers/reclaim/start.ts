import type { FeatureContext } from "../../agent/feature.ts";
import { openLeaseStore } from "../../cni/lease-store.ts";
import { reclaimAttachments, restoreLeases } from "../../cni/reclaim.ts";
import { indexDirectory } from "../../ipam/store.ts";
import { listNetworks } from "../../ipam/usage.ts";
import { formatIp } from "../../lib/address.ts";
import { NetError, throwAll } from "../../lib/error.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { REST_MS, WATCHFUL_REST_MS } from "../../lib/scheduling/rest.ts";
import type { Files } from "../../lib/storage/files.ts";

export const POLL_INTERVAL_MS = 1000;
/** Waiting for a lock blocks the event loop, so a pass gives up early and the next pass retries. */
const LOCK_WAIT_MS = 100;
/** Plugin calls hold the locks briefly, so only this many blocked passes in a row are a failure. */
export const MAX_BLOCKED_PASSES = 10;
const MAX_LISTED = 5;

interface Dependencies extends Pick<FeatureContext, "kernel" | "files" | "log" | "clock" | "retries"> {
  readonly dataDir: string;
}

/** Starts the controller, which ends with the clock's feature. It reclaims only if the links may have changed. */
export function startReclaiming(dependencies: Dependencies): Controller {
  const { kernel, log, clock, retries, dataDir } = dependencies;
  const files: Files = { ...dependencies.files, lock: (path) => dependencies.files.lock(path, LOCK_WAIT_MS) };
  const host = { kernel: () => kernel, files };
  let verifiedAt = Number.NEGATIVE_INFINITY;
  let networksToCheck: readonly string[] | undefined;
  let settledRevision: number | undefined;
  let blockedPasses = 0;

  /** The reboot has removed everything except the leases. */
  const releasePreviousBoot = (failures: unknown[]): void => {
    networksToCheck = (networksToCheck ?? listNetworks(files, indexDirectory(dataDir))).filter((network) => {
      try {
        openLeaseStore(host, dataDir, network).releasePreviousBoot();
        return false;
      } catch (error) {
        failures.push(error);
        return true;
      }
    });
  };

  /** Damage to a lease file changes no link. A failure is retried in the next pass. */
  const verifyLeases = (): unknown[] => {
    const { restored, failures } = restoreLeases(host);
    const addresses = restored.slice(0, MAX_LISTED).map(formatIp);
    if (restored.length > 0) log.warn("leases of running containers restored", { count: restored.length, addresses });
    if (failures.length === 0) verifiedAt = clock.monotonic();
    return failures;
  };

  const reclaim = (): unknown[] => {
    const revision = kernel.revision();
    if (revision === settledRevision) return [];
    const { attachments, released, busy, ...result } = reclaimAttachments(host);
    if (attachments.length > 0) {
      log.info("attachments without a link released", {
        count: attachments.length,
        containers: attachments.slice(0, MAX_LISTED).map(({ containerId }) => containerId),
        addresses: released.slice(0, MAX_LISTED).map(formatIp),
      });
    }
    const failures = [...result.failures];
    releasePreviousBoot(failures);
    if (busy === 0 && failures.length === 0) settledRevision = revision;
    return failures;
  };

  const run = (): void => {
    const failures = [...reclaim(), ...(clock.monotonic() - verifiedAt >= WATCHFUL_REST_MS ? verifyLeases() : [])];
    blockedPasses = failures.length > 0 && failures.every(isBusy) ? blockedPasses + 1 : 0;
    if (blockedPasses === 0 || blockedPasses >= MAX_BLOCKED_PASSES) throwAll(failures);
  };

  return startController(clock, {
    name: "attachments",
    run,
    // A container that ends takes its link with it, which ends the rest.
    pace: [POLL_INTERVAL_MS, REST_MS],
    minGapMs: POLL_INTERVAL_MS / 2,
    finding: { retries, operation: "release the addresses and host ports of containers that have ended" },
  });
}

function isBusy(error: unknown): boolean {
  if (error instanceof AggregateError) return error.errors.every(isBusy);
  return error instanceof NetError && error.code === "busy";
}
