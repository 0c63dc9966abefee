import { subjectsOf } from "../../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { formatList } from "../../../lib/log.ts";

/** The state of isolation in a cluster that has an isolated overlay. */
export interface IsolationObservation {
  /** Names of the nodes in the DC/OS mode, which has no isolation rules. */
  readonly dcosNodes: readonly string[];
  /** Virtual IPs whose backends admit different clients. `overlays` names those that have an unshared backend. */
  readonly mixedVips: readonly { readonly vip: string; readonly overlays: readonly string[] }[];
}

export interface IsolationObservations {
  readonly isolation?: IsolationObservation | undefined;
}

/** A task file ignores the label. */
const SHARED_LABEL = 'the label L4LB_SHARED=true (in a task file, "shared": true on the port)';

export const ISOLATION_RULES: readonly DiagnosisRule<IsolationObservations>[] = [
  {
    kind: "isolation-unenforced",
    severity: "notice",
    *find({ isolation }) {
      const { dcosNodes = [] } = isolation ?? {};
      if (dcosNodes.length > 0) {
        yield {
          object: "isolated overlays on DC/OS hosts",
          cause: `these nodes are in the DC/OS mode and do not enforce isolation: ${formatList(dcosNodes)}`,
          remedy: "switch the nodes to the full mode, or remove the isolated key from the overlays",
          impact: "other networks can reach isolated containers through these nodes",
        };
      }
    },
  },
  {
    kind: "isolation-mixed-vip",
    severity: "notice",
    area: "application",
    *find({ isolation }) {
      for (const { vip, overlays } of isolation?.mixedVips ?? []) {
        yield {
          object: `virtual IP ${vip}`,
          subjects: subjectsOf("vip", vip),
          cause: `its backends on isolated overlay ${formatList(overlays)} are not shared, and other backends admit other clients`,
          remedy: `give all of its tasks ${SHARED_LABEL}, or use a separate virtual IP for each network`,
          impact: "clients on other networks are refused whenever an unshared backend is selected",
        };
      }
    },
  },
];
