import * as v from "valibot";
import type { ForeignProjects } from "../../inventory/adapters/docker/projects.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import type { Files } from "../../lib/storage/files.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import type { ClusterDefinition } from "./definition.ts";
import { composeKind, listProjectHolders, PROJECTS_FILE } from "./kinds/compose.ts";
import { contactKind } from "./kinds/contact.ts";

const RECORDS = v.object({ projects: v.array(v.object({ project: v.string() })) });

/** Reads the stored definition, so that the result is the same before and after an agent restart. */
export function followForeignProjects(
  definition: Pick<ClusterDefinition, "get" | "list" | "subscribe">,
  self: string,
  files: Files,
  stateDir: string,
): ForeignProjects {
  // After an upgrade or a loss of the definition, the task sources start before the records are published.
  const readRecords = () =>
    new StateFile(files, `${stateDir}/${PROJECTS_FILE}`, { schema: RECORDS }).tryRead(() => undefined)?.projects ?? [];
  const index = memoLast((..._records: unknown[]) => {
    const holders = listProjectHolders(definition);
    const times = new Map<string, number>();
    for (const { project, since = Number.POSITIVE_INFINITY } of holders)
      times.set(project, Math.min(since, times.get(project) ?? since));
    if (times.size > 0)
      for (const { project } of definition.get(composeKind, self)?.claims ?? readRecords()) times.delete(project);
    return times;
  });
  return {
    findSince: (project) => index(definition.list(composeKind), definition.list(contactKind)).get(project),
    subscribe(listener) {
      const cancels = [composeKind, contactKind].map((kind) => definition.subscribe(kind, listener));
      return () => {
        for (const cancel of cancels) cancel();
      };
    },
  };
}
