import { existsSync, realpathSync } from "node:fs";
import { dirname } from "node:path";
import { tryOr } from "../../lib/error.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import type { Candidate, ProjectChange, ProjectState, ProjectsReport } from "./api.ts";
import { hashProject } from "./fingerprint.ts";
import type { Layout } from "./layout.ts";
import type { ComposeModel } from "./model.ts";

export interface NameCheck {
  readonly project: string;
  readonly model: ComposeModel;
  readonly layout: Pick<Layout, "files" | "generated">;
  /** This host's state of the project that has the name. */
  readonly recorded: ProjectState | undefined;
  readonly force: boolean;
}

export function findRecord({ nodes }: ProjectsReport, project: string): ProjectState | undefined {
  return nodes.find(({ self }) => self)?.projects.find((each) => each.project === project);
}

/**
 * Rejects with a NetError `conflict` if another project has the name. The result `isExempt` if the agent must not
 * compare the files when it records the project.
 */
export async function checkName(
  { project, model, layout, recorded, force }: NameCheck,
  send: (change: ProjectChange) => Promise<readonly string[]>,
): Promise<{ readonly candidate: Candidate; readonly isExempt: boolean; readonly warnings: readonly string[] }> {
  const { files } = layout;
  const contents = files.map((path) => readTextFile(path) ?? new Uint8Array());
  const candidate = { project, files, defined: Object.keys(model.services).sort(), ...hashProject(contents, model) };
  const previous = recorded?.files[0]?.path;
  if (previous !== undefined && isContinuation(previous, project, layout))
    return { candidate, isExempt: true, warnings: [] };
  const warnings = force ? [] : [...(await send({ action: "check", ...candidate }))];
  if (previous !== undefined && existsSync(previous))
    warnings.push(
      `these files replace ${previous} as project ${project} on this host, with its containers and volumes; a separate copy needs another --project-name`,
    );
  return { candidate, isExempt: force, warnings };
}

/** Returns true if the project still has its recorded first file, or if that file has been renamed or moved. */
function isContinuation(previous: string, project: string, { files, generated }: NameCheck["layout"]): boolean {
  if (existsSync(previous)) return files.some((path) => isSamePath(path, previous));
  return isSamePath(dirname(previous), dirname(files[0])) || generated.some((file) => file.project === project);
}

export function isSamePath(a: string, b: string): boolean {
  return a === b || tryOr(() => realpathSync(a) === realpathSync(b), false);
}
