import type { Feature } from "../agent/feature.ts";
import { FEATURES } from "../cli/features.ts";

/** The section titles of the reference pages in order, with the names of their features. */
const SECTIONS = {
  Node: ["api", "listeners"],
  Cluster: ["cluster", "definition"],
  "Overlay networks": ["overlay", "guard", "encryption", "direct-routing", "flow-cache", "multicast"],
  "Containers and tasks": ["docker", "cni_server", "mesos-task-dns"],
  DNS: ["dns"],
  "Virtual IPs": ["l4lb"],
  "Layer 7 load balancer": ["l7"],
  "Network policies": ["policy"],
  Diagnosis: ["diagnosis", "canary", "traffic", "traffic-counters"],
  "DC/OS hosts": ["dcos-cluster"],
} as const satisfies Readonly<Record<string, readonly string[]>>;

export type SectionTitle = keyof typeof SECTIONS;

/**
 * Groups the features' declarations by section, after those in `core`, and omits empty sections. A feature that is not
 * listed above gets a section under its own name, so a new feature needs no change here.
 */
export function groupBySection<Item>(
  list: (feature: Feature) => readonly Item[],
  core: Readonly<Partial<Record<SectionTitle, readonly Item[]>>> = {},
): [title: string, items: Item[]][] {
  const known: [string, readonly string[]][] = Object.entries(SECTIONS);
  const sections = new Map(known.map(([title]) => [title, [...(core[title as SectionTitle] ?? [])]]));
  for (const feature of FEATURES) {
    const title = known.find(([, names]) => names.includes(feature.name))?.[0] ?? feature.name;
    sections.set(title, [...(sections.get(title) ?? []), ...list(feature)]);
  }
  return [...sections].filter(([, items]) => items.length > 0);
}
