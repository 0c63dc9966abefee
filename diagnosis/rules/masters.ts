import { subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../agent/health/rule.ts";
import type { Observations } from "../observations.ts";

/** Rules that detect missing masters, and problems that follow the replacement of a master. */
export const MASTER_RULES: readonly DiagnosisRule<Observations>[] = [
  {
    kind: "no-master",
    severity: "degraded",
    *find({ cluster }) {
      if (cluster?.masters === undefined || !cluster.isSettled || !cluster.hasAssignment) return;
      const { hasMaster, engine, areAllWaiting } = cluster.masters;
      if (engine !== undefined && (!hasMaster || areAllWaiting)) {
        yield {
          object: "overlay leadership",
          cause: `no reachable master leads in ${engine}; existing nodes keep working, but new nodes get no subnets, and changes that need ${engine} are refused`,
          remedy: hasMaster
            ? "see the cause with `dcos-net store show`"
            : "start or reconnect a master; if the masters are lost, and not merely cut off from this node, run `dcos-net store move URL` on one node",
          ...(hasMaster && { isSymptom: true }),
        };
        return;
      }
      if (hasMaster) return;
      yield {
        object: "overlay leadership",
        cause: "no master is reachable; existing nodes keep their subnets, but new nodes and overlays get no subnets",
        remedy:
          "start or reconnect a master; if the masters are lost, and not merely cut off from this node, run `dcos-net node promote` on one node",
      };
    },
  },
  {
    kind: "subnet-conflict",
    severity: "failing",
    *find({ cluster }) {
      for (const { node, name, isAlive, holder, addresses } of cluster?.masters?.conflicts ?? []) {
        yield {
          object: `nodes ${name} and ${holder}`,
          subjects: subjectsOf("node", node),
          cause: `two masters allocated ${addresses.join(", ")} to both nodes; the cluster routes these addresses to ${holder}`,
          remedy: isAlive
            ? `stop the containers on ${name}, run \`dcos-net node renumber ${node}\`, and start the containers again`
            : `bring ${name} online; if it was decommissioned, run \`dcos-net node forget ${node}\``,
          ...(isAlive
            ? { impact: `containers on ${name} cannot communicate with other nodes` }
            : { severity: "degraded" }),
        };
      }
    },
  },
];
