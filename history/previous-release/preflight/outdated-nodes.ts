import { isOutdated, UPGRADE_REMEDY } from "../../../cluster/membership/protocol.ts";
import { PREVIOUS_VERSION } from "../release.ts";
import type { UpgradeCheck } from "./check.ts";

/** The fields that `GET /v1/nodes` has in every release. */
interface ListedNode {
  readonly id: string;
  readonly status: string;
}

/** Only a running agent knows which peers are alive, and stopped peers do not prevent an upgrade. */
export const OUTDATED_NODES_CHECK: UpgradeCheck = {
  name: "outdated nodes",
  change: `nodes with a release before ${PREVIOUS_VERSION} are refused, and block changes while their agents run`,
  stopsService: true,
  remedy: UPGRADE_REMEDY,
  async find({ node: self, view, query }) {
    // The facts of a static cluster's other nodes come from the nodes file, and have no versions.
    const outdated = [...(await view()).nodes.values()]
      .map(({ fact }) => fact)
      .filter(({ key, body }) => key !== self && isOutdated(body) && "dcos-net" in body.versions);
    if (outdated.length === 0) return [];
    const listed = ((await query("/v1/nodes")) ?? []) as readonly ListedNode[];
    const alive = new Set(listed.flatMap(({ id, status }) => (status === "alive" ? id : [])));
    return outdated.flatMap(({ key, body }) =>
      alive.has(key) ? `${body.name} runs ${body.versions["dcos-net"]}` : [],
    );
  },
};
