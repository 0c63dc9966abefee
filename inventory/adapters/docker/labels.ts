import type { ContainerReport } from "../../container.ts";
import {
  COMPOSE_PROJECT,
  explainUnselectable,
  extractIdentity,
  type Identity,
  type IgnoredLabels,
  identityShape,
  listIgnoredNames,
  OWN_LABELS,
} from "../../identity.ts";
import { LIMIT } from "../../limit.ts";
import type { Task } from "../../task.ts";
import { shortenId } from "../../workload.ts";
import { type ContainerInspection, isOneOff } from "./container.ts";

// An engine merges the labels of a container's image into the container's, and does not record which are which.

type Labels = Readonly<Record<string, string>>;

/** This node's reports from the agent's previous run. */
export interface PreviousReports {
  readonly tasks: readonly Task[];
  readonly containers: readonly ContainerReport[];
}

const COMPOSE = /^(?:com\.docker|io\.podman)\.compose\./;
const VIP = /^(?:VIP|vip)[^.]*(?:\.port)?$/;
const SETTING = /^(?:HAPROXY_|L4LB_|edgelb\.|dcos\.|dcos-net\.|MESOS_TASK_ID$|com\.hashicorp\.nomad\.alloc_id$)/;
const PRINTABLE = /^[!-~]+$/;

/** Returns the names of the labels that only the image supplies. */
export function listInherited(labels: Labels, ofImage: Labels): string[] {
  const differs = (key: string): boolean => !Object.hasOwn(ofImage, key) || ofImage[key] !== labels[key];
  const listed = differs(OWN_LABELS) ? (labels[OWN_LABELS]?.split(",").map((key) => key.trim()) ?? []) : [];
  const isOwn = (key: string): boolean => differs(key) || listed.includes(key);
  // `compose build` labels the image with the project and the service. Only Compose adds the others to a container.
  const isComposed = Object.keys(labels).some((key) => COMPOSE.test(key) && isOwn(key));
  return Object.keys(labels).filter((key) => !(COMPOSE.test(key) ? isComposed : isOwn(key)));
}

/**
 * Like {@link listInherited}, for a container whose image no longer exists. Its labels cannot have changed since it was
 * reported. Without a report, all labels count, because a service must keep its routes after its image is rebuilt.
 */
export function recallInherited(id: string, labels: Labels, previous: PreviousReports): string[] {
  const shortId = shortenId(id);
  const tasks = previous.tasks.filter((task) => task.id.includes(shortId));
  const reports = [...previous.containers.filter((report) => report.id.endsWith(shortId)), ...tasks];
  const { labels: own = {}, ignored } = reports.find(({ identity }) => identity?.ignored)?.identity ?? {};
  if (ignored === undefined) return [];
  const listed = listIgnoredNames(ignored);
  const wasUsed = (key: string): boolean =>
    Object.hasOwn(own, key) ||
    tasks.some(({ l7, ports }) => {
      const vip = VIP.test(key) ? labels[key.replace(/\.port$/, "")] : undefined;
      return Object.hasOwn(l7?.values ?? {}, key) || ports.some(({ vips }) => vip !== undefined && vips.includes(vip));
    });
  // An image must not bring labels to life by having more than a report can list.
  const isInherited = (key: string): boolean =>
    listed.includes(key) ||
    (ignored.omitted !== undefined && !wasUsed(key) && (isSetting(key) || !explainUnselectable(key, labels[key])));
  return Object.keys(labels).filter((key) => isInherited(COMPOSE.test(key) ? COMPOSE_PROJECT : key));
}

/** Moves the labels with these names from `Config.Labels` to `imageLabels`. */
export function separateLabels(container: ContainerInspection, inherited: readonly string[]): ContainerInspection {
  if (inherited.length === 0) return container;
  const { Config } = container;
  const names = new Set(inherited);
  const { own = [], image = [] } = Object.groupBy(Object.entries(Config.Labels ?? {}), ([key]) =>
    names.has(key) ? "image" : "own",
  );
  return {
    ...container,
    Config: { ...Config, Labels: Object.fromEntries(own) },
    imageLabels: Object.fromEntries(image),
  };
}

/** Returns true if the image has a label that would configure dcos-net if it were the container's. */
export function hasIgnoredSettings({ imageLabels = {} }: ContainerInspection): boolean {
  return Object.keys(imageLabels).some((key) => key === COMPOSE_PROJECT || isSetting(key));
}

export function identifyContainer(container: ContainerInspection): Identity | undefined {
  const identity = extractIdentity(Object.entries(container.Config.Labels ?? {}));
  const ignored = describeIgnored(container.imageLabels ?? {});
  const marks = {
    ...(ignored !== undefined && { ignored }),
    ...(isOneOff(container) && { isOneOff: true }),
    ...(container.unprepared === "excluded" && { isUnprepared: true }),
  };
  return Object.keys(marks).length === 0 ? identity : identityShape({ ...identity, ...marks }, "identity");
}

function describeIgnored(inherited: Labels): IgnoredLabels | undefined {
  const { labels, omitted = 0 } = extractIdentity(Object.entries(inherited).filter(([key]) => !VIP.test(key))) ?? {};
  const settings = Object.keys(inherited).filter((key) => isSetting(key) && !Object.hasOwn(labels ?? {}, key));
  if (labels === undefined && settings.length === 0) return undefined;
  const names = settings
    .filter((key) => key.length <= LIMIT.identityWord && PRINTABLE.test(key))
    .sort()
    .slice(0, LIMIT.ignoredNames);
  const unlisted = omitted + settings.length - names.length;
  return { ...(labels && { labels }), ...(names.length > 0 && { names }), ...(unlisted > 0 && { omitted: unlisted }) };
}

function isSetting(key: string): boolean {
  return SETTING.test(key) || VIP.test(key);
}
