import { rmSync } from "node:fs";
import { listTable } from "../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import type { Operation } from "../../kernel/kernel.ts";
import { describeOperation } from "../../kernel/netlink/encode.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { isRecordFileName, recordDirectory } from "../../lib/host/container-records.ts";
import { ISOLATION_TABLE } from "../isolation.ts";
import { findOverlayLeftovers } from "../leftovers.ts";
import { releaseTunnel } from "../release.ts";
import { listPreviousCniFiles } from "./cni-dir.ts";

/**
 * Lists the overlay's managed resources. The CNI configuration files come first, so that no container attaches while
 * the other resources are being removed.
 */
export function overlayResources({ config, kernel, files }: Host): ManagedResource[] {
  if (!profileOf(config).containers)
    return [{ what: "changes to the DC/OS tunnel", remove: () => releaseTunnel(kernel) }];
  const { files: current, inUse, operations, isolation } = findOverlayLeftovers(kernel, files, config.cni_dir);
  const paths = [...current, ...listPreviousCniFiles(config, files)];
  return [
    ...paths.map((path): ManagedResource => ({ what: path, remove: () => void files.remove(path) })),
    ...listRecordResources(files, recordDirectory(config.run_dir), inUse.length > 0),
    ...inUse.map(
      (dev): ManagedResource => ({
        what: `link ${dev}`,
        inUse: "containers are still attached",
        remove: () => kernel.apply([{ do: "link.delete", dev }]),
      }),
    ),
    ...operations.map(
      (operation): ManagedResource => ({
        what: describeOperation(operation).replace(/^delete /, ""),
        isProtection: isBarrier(operation, operations),
        remove: () => kernel.apply([operation]),
      }),
    ),
    ...(isolation ? listTable({ config, kernel }, ISOLATION_TABLE, { isProtection: true }) : []),
  ];
}

/**
 * Returns true if the operation removes an unreachable route, or a rule that leads to one. Without them, overlay
 * traffic would follow the default route.
 */
function isBarrier(operation: Operation, all: readonly Operation[]): boolean {
  if (operation.do === "route.delete") return operation.route.unreachable === true;
  if (operation.do !== "rule.delete") return false;
  const { table } = operation.rule;
  return all.some((each) => each.do === "route.delete" && each.route.unreachable && each.route.table === table);
}

/** The records of Podman and nerdctl containers are stale once no container is attached. */
function listRecordResources(files: Host["files"], directory: string, hasContainers: boolean): ManagedResource[] {
  if (files.stat(directory) === undefined) return [];
  const isInUse = hasContainers && files.list(directory).some(isRecordFileName);
  const remove = () => rmSync(directory, { recursive: true, force: true });
  return [{ what: directory, ...(isInUse && { inUse: "containers are still attached" }), remove }];
}
