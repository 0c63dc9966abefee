import { OWN_LABELS } from "../../inventory/identity.ts";
import type { ProjectContainer } from "./engine.ts";
import type { ComposeModel, ComposeService } from "./model.ts";

/**
 * Returns the value of {@link OWN_LABELS} for each service of this host that needs one in the override file. Another
 * value makes Compose recreate the containers, so a service keeps its containers' value, or its lack of one, for as
 * long as that value is as good as the complete list.
 */
export function planOwnLabels(
  { services }: ComposeModel,
  here: readonly string[] | undefined,
  containers: readonly ProjectContainer[],
): Map<string, string> {
  const entries = Object.entries(services).flatMap(([name, service]) => {
    if (here?.includes(name) === false) return [];
    const labels = new Map(
      Object.entries(service.labels ?? {}).map(([key, value]) => [fromCompose(key), fromCompose(String(value ?? ""))]),
    );
    const written = labels.get(OWN_LABELS) ?? "";
    // The list cannot express a name with a comma, and no such label configures dcos-net or can be selected.
    const keys = [...labels.keys()].filter((key) => key !== OWN_LABELS && !key.includes(","));
    const wanted = new Set([...keys, ...split(written)]);
    const replicas = containers.filter((each) => each.service === name && !each.isOneOff);
    const current = replicas[0]?.labels[OWN_LABELS] ?? "";
    const isKept = replicas.length > 0 && replicas.every((each) => canKeep(each, current, wanted, service));
    const value = isKept ? current : [...wanted].sort().join(",");
    return value === written || value === "" ? [] : [[name, value.replaceAll("$", "$$$$")] as const];
  });
  return new Map(entries);
}

function canKeep(
  { labels, image, imageLabels }: ProjectContainer,
  value: string,
  wanted: ReadonlySet<string>,
  service: ComposeService,
): boolean {
  // The next `up` may use an image whose labels are unknown, and then recreates the container anyway.
  if (imageLabels === undefined || (service.image ?? image) !== image) return false;
  if ((labels[OWN_LABELS] ?? "") !== value || Object.hasOwn(imageLabels, OWN_LABELS)) return false;
  // The same holds if a label has been added or removed since the last `up`.
  return [...wanted.symmetricDifference(new Set(split(value)))].every(
    (key) => !Object.hasOwn(imageLabels, key) && Object.hasOwn(labels, key) === wanted.has(key),
  );
}

function split(list: string): string[] {
  return list.split(",").flatMap((key) => key.trim() || []);
}

/** The output of `compose config` escapes each dollar sign. */
function fromCompose(text: string): string {
  return text.replaceAll("$$", "$");
}
