import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../inventory/identity.ts";
import { memoWeak } from "../lib/collections/memo.ts";
import type { Identity, Origin, Selectable } from "./model.ts";

/** The plain identities for which a container with an {@link Origin} can stand. Each list extends the previous one. */
export interface Variants {
  /** Combines the service in `ps` and the Compose service with the group in `ps` and the label `dcos.framework`. */
  readonly current: readonly Identity[];
  /** Adds the names that the container would have without the label `dcos.task`, `dcos.framework` or both. */
  readonly unlabeled: readonly Identity[];
  /** Adds the image's labels, and the names that they would give the container. */
  readonly all: readonly Identity[];
  /** The identity if the label `dcos.framework` replaces the project. */
  readonly labeled: Identity;
  /** Like `labeled`, if the image's labels counted. */
  readonly merged: Identity;
}

type Words = readonly (string | undefined)[];

/** Returns undefined for a workload that has only one identity. */
export function findVariants(identity: Selectable): Variants | undefined {
  return hasOrigin(identity) ? deriveVariants(identity) : undefined;
}

function hasOrigin(identity: Selectable): identity is Identity & { readonly origin: Origin } {
  return identity.origin !== undefined;
}

const deriveVariants = memoWeak((identity: Identity & { readonly origin: Origin }): Variants => {
  const { origin, labels, groups, network } = identity;
  const { runtime, name: containerName, imageLabels: image = {} } = origin;
  const { service = containerName, serviceGroup = runtime, framework = runtime, name = containerName } = identity;
  // A label that cannot be selected still names the task.
  const ownTask = labels["dcos.task"] || (name === containerName ? "" : name);
  const ownFramework = labels["dcos.framework"] || (framework === runtime ? "" : framework);
  const labeled: Identity = {
    service,
    serviceGroup: ownFramework || serviceGroup,
    framework,
    name,
    ...(network !== undefined && { network }),
    groups,
    labels,
  };
  const merged: Identity = {
    ...labeled,
    service: ownTask || image["dcos.task"] || image[COMPOSE_SERVICE] || service,
    serviceGroup: ownFramework || image["dcos.framework"] || image[COMPOSE_PROJECT] || serviceGroup,
    framework: image["dcos.framework"] || framework,
    name: image["dcos.task"] || name,
    labels: origin.imageLabels === undefined ? labels : { ...image, ...labels },
  };
  const services = [service, labels[COMPOSE_SERVICE]];
  const serviceGroups: (string | undefined)[] = [serviceGroup, ownFramework];
  const current = combine(labeled, services, serviceGroups);
  services.push(labels[COMPOSE_SERVICE] || containerName);
  serviceGroups.push(labels[COMPOSE_PROJECT] || runtime);
  const bare = { ...labeled, framework: runtime, name: containerName };
  const unlabeled = [...current, ...combine(bare, services, serviceGroups)];
  services.push(image["dcos.task"], image[COMPOSE_SERVICE]);
  serviceGroups.push(image["dcos.framework"], image[COMPOSE_PROJECT]);
  const all =
    origin.imageLabels === undefined ? unlabeled : [...unlabeled, ...combine(merged, services, serviceGroups)];
  return { current, unlabeled, all, labeled, merged };
});

function combine(base: Identity, services: Words, groups: Words): Identity[] {
  const distinct = (words: Words): string[] => [...new Set(words.flatMap((word) => word || []))];
  return distinct(services).flatMap((service) =>
    distinct(groups).map((serviceGroup) =>
      service === base.service && serviceGroup === base.serviceGroup ? base : { ...base, service, serviceGroup },
    ),
  );
}
