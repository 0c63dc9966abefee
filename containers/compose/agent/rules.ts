import { subjectsOf } from "../../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import { formatList } from "../../../lib/log.ts";
import { quoteWord } from "../../../lib/text/shell.ts";

interface ProjectRef {
  readonly project: string;
  /** The arguments that select the project in `compose prepare`. */
  readonly selection: readonly string[];
  /** False if this node has no record of `compose prepare`. */
  readonly isRecorded: boolean;
}

/** A service that writes to local storage on this node, and also runs on other nodes. */
export interface DividedService extends ProjectRef {
  readonly service: string;
  readonly containers: readonly string[];
  /** The names of the other nodes. If `isPlaced` is set, only those on which the service is not placed. */
  readonly nodes: readonly string[];
  /** True if the service is meant to run on this node. */
  readonly isPlaced: boolean;
  /** The services that stay on this node if it gives up its copies. */
  readonly remaining: readonly string[];
}

export interface LocalBridge extends ProjectRef {
  readonly network: string;
  readonly services: readonly string[];
  /** True if a cluster network has this name. */
  readonly isPlanned: boolean;
}

/** A service that runs on a node whose placement was made without it. */
export interface UnplacedService extends ProjectRef {
  readonly service: string;
}

/** A project that runs on this node, but that only other nodes have prepared. */
export interface UnpreparedProject extends ProjectRef {
  readonly services: readonly string[];
  /** `NODE:FILE` of each of those nodes. */
  readonly holders: readonly string[];
  /** False if all containers are older than the project's first record, so that they still receive its traffic. */
  readonly isExcluded: boolean;
}

export interface ComposeObservations {
  readonly compose?:
    | {
        readonly divided?: readonly DividedService[];
        readonly localBridges?: readonly LocalBridge[];
        readonly unplaced?: readonly UnplacedService[];
        readonly unprepared?: readonly UnpreparedProject[];
      }
    | undefined;
}

export const COMPOSE_PROBLEMS = new StateSlot<ComposeObservations["compose"]>("compose");

const RENAME =
  "otherwise, stop this project with Compose's down command, set a unique name in its Compose file, and start it again, which also gives it new volumes";

export const COMPOSE_RULES: readonly DiagnosisRule<ComposeObservations>[] = [
  {
    kind: "compose-divided",
    severity: "failing",
    area: "application",
    *find({ compose }) {
      for (const divided of compose?.divided ?? []) {
        const { project, service, nodes, isRecorded } = divided;
        yield {
          object: `service ${service} of project ${project}`,
          cause: `the service also runs on ${formatList(nodes)}, and each host has its own copy of the service's volumes`,
          remedy: suggestPlacement(divided),
          impact: `the clients of ${service} read and write different copies of its data`,
          // Only a record can declare replicas, so without one the copies may be deliberate.
          ...(!isRecorded && { severity: "degraded" }),
        };
      }
    },
  },
  {
    kind: "compose-unprepared",
    severity: "failing",
    area: "application",
    *find({ compose }) {
      for (const { project, selection, services, holders, isExcluded } of compose?.unprepared ?? []) {
        const [names, fact] = [
          formatList(services),
          `the name was prepared for ${formatList(holders)}, but not on this host`,
        ];
        yield {
          object: `project ${project}`,
          cause: isExcluded
            ? `${fact}, so this host's containers of ${names} get none of the project's names, virtual IPs and routes`
            : `${fact}; this host's containers of ${names} are older and still share its traffic, but their replacements will not`,
          remedy: `if both are the same project, run \`${formatPrepare(selection)}\` and the commands that it prints; ${RENAME}`,
          ...(isExcluded
            ? { impact: `clients do not reach ${names} of project ${project} on this host` }
            : { severity: "degraded" }),
        };
      }
    },
  },
  {
    kind: "compose-local-bridge",
    severity: "degraded",
    area: "application",
    *find({ compose }) {
      for (const { project, selection, network, services, isPlanned, isRecorded } of compose?.localBridges ?? []) {
        const reason = isPlanned
          ? "Compose created it without the override file"
          : "it is newer than the override file";
        yield {
          object: `network ${network} of project ${project}`,
          ...(isPlanned && { subjects: subjectsOf("network", network) }),
          cause: `the network is local to this host, because ${reason}; ${formatList(services)} cannot reach the services on other hosts`,
          remedy: `stop the project with Compose's down command, run \`${formatPrepare(selection)}\`, and start the project with the command that it prints${isRecorded ? "" : "; if another host's project only has the same name, set a unique name in this Compose file"}`,
          ...(isRecorded && { severity: "failing", impact: `project ${project} does not span hosts` }),
        };
      }
    },
  },
  {
    kind: "compose-unplaced",
    severity: "degraded",
    area: "application",
    *find({ compose }) {
      for (const { project, selection, service } of compose?.unplaced ?? []) {
        yield {
          object: `service ${service} of project ${project}`,
          cause:
            "the project did not have this service at its last `compose prepare`, so the service runs on every host that starts it",
          remedy: `run \`${formatPrepare(selection)}\` on each host, and then Compose's up command with --remove-orphans`,
        };
      }
    },
  },
];

function suggestPlacement({ selection, service, containers, nodes, isPlaced, remaining }: DividedService): string {
  const deliberate = `if the copies are deliberate, list ${service} after --here on each host`;
  const elsewhere = `run \`dcos-net status\` on ${formatList(nodes)}`;
  if (isPlaced) return `${elsewhere}, which prints the command that removes that copy; ${deliberate}`;
  const names = containers.map(quoteWord).join(" ");
  const commands = [
    ...(remaining.length === 0 ? [] : [formatPrepare([...selection, "--here", ...remaining])]),
    `docker stop ${names}`,
    `docker rm ${names}`,
  ];
  return `if another host has the right data, run \`${commands.join(" && ")}\`, which keeps the volumes; otherwise ${elsewhere}; ${deliberate}`;
}

function formatPrepare(words: readonly string[]): string {
  return `dcos-net compose prepare ${words.map(quoteWord).join(" ")}`;
}
