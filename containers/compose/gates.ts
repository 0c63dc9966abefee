import { basename, dirname, join } from "node:path";
import { type FileEdit, readLatin1 } from "./edits.ts";
import { CONDITIONS, GATE_LABEL, type GateRequest } from "./gate-request.ts";
import { GATE_SCRIPT } from "./gate-script.ts";
import type { ComposeModel, ComposeService } from "./model.ts";

// A gate is a service that the override file adds for a dependency on another host. It exits as soon as the dependency
// has met its condition or has failed, and the dependent service waits for that exit. Compose thus does the waiting,
// starts unrelated services in the meantime, and checks again at every `up`.

export interface Gate extends GateRequest {
  /** The gate's service name. */
  readonly name: string;
  readonly profiles: readonly string[];
}

export interface GateHost {
  /** The host's directories that provide a shell. Undefined if there are none. */
  readonly shell: readonly string[] | undefined;
  /** The directory in which the agent answers. */
  readonly answers: string;
}

export interface Gates extends GateHost {
  readonly list: readonly Gate[];
  /** The build context, relative to the first Compose file. */
  readonly context: string;
}

interface ProjectFiles {
  readonly files: readonly [string, ...string[]];
}

/** Returns a gate for each dependency of this host's services that runs elsewhere. */
export function listGates({ services }: ComposeModel, here: readonly string[] = []): Gate[] {
  const taken = new Set(Object.keys(services));
  const isEnabled = (name: string): boolean => {
    const service = services[name];
    return service !== undefined && Number(service.scale ?? service.deploy?.replicas ?? 1) !== 0;
  };
  return here.filter(isEnabled).flatMap((dependent) =>
    listDependencies(services[dependent] ?? {})
      .filter(({ dependency }) => !here.includes(dependency) && isEnabled(dependency))
      .map((entry) => {
        // The name becomes part of an image name, which allows fewer characters.
        const base = `${dependent}-awaits-${entry.dependency}`.toLowerCase().replace(/[^a-z0-9]+/g, "-");
        let name = base.replace(/^-|-$/g, "");
        while (taken.has(name)) name += "-2";
        taken.add(name);
        const [own = [], other = []] = [dependent, entry.dependency].map((each) => services[each]?.profiles);
        // Compose skips an optional dependency whose profiles are inactive, and must skip its gate as well.
        const shared = own.filter((profile) => other.includes(profile));
        const profiles = entry.isRequired || other.length === 0 ? own : shared.length > 0 ? shared : other;
        return { name, dependent, ...entry, profiles };
      }),
  );
}

function listDependencies({ depends_on: entries = {} }: ComposeService): Omit<GateRequest, "dependent">[] {
  const pairs = Array.isArray(entries) ? entries.map((name) => [name, undefined] as const) : Object.entries(entries);
  return pairs.map(([dependency, entry]) => ({
    dependency,
    condition: CONDITIONS.find((each) => each === entry?.condition) ?? "service_started",
    isRequired: entry?.required !== false,
  }));
}

/** Returns the gate's entry in the override file. */
export function formatGate({ name: _, profiles, ...request }: Gate, { context, answers, shell = [] }: Gates): object {
  return {
    // Without an image name, Compose never contacts a registry, and builds the image again if it has been pruned.
    build: { context: context.replaceAll("$", "$$$$") },
    labels: { [GATE_LABEL]: JSON.stringify(request) },
    ...(profiles.length > 0 && { profiles }),
    network_mode: "none",
    volumes: [`${answers.replaceAll("$", "$$$$")}:/answers:ro`, ...shell.map((path) => `${path}:${path}:ro`)],
    read_only: true,
    cap_drop: ["ALL"],
    // SELinux would deny access to the host's directories.
    security_opt: ["label=disable"],
    stop_signal: "SIGKILL",
  };
}

/** Several projects can share a directory, so the name follows the first Compose file. */
export function locateContext({ files: [first] }: ProjectFiles): string {
  return `./.${basename(first).replace(/\.ya?ml$/, "")}.dcos-net`;
}

/**
 * Returns the edits that write the gates' build context, or that remove it unless it `isNeeded`. It is part of
 * the project, because Compose 1 rejects every command if a context is missing, as it could be after an uninstallation.
 */
export function planContextEdits(project: ProjectFiles, isNeeded: boolean): FileEdit[] {
  const contents = {
    ".gitignore": "*\n",
    Dockerfile: 'FROM scratch\nCOPY gate /gate\nENTRYPOINT ["/bin/sh", "/gate"]\n',
    gate: GATE_SCRIPT,
  };
  return Object.entries(contents).flatMap(([name, content]) => {
    const path = join(dirname(project.files[0]), locateContext(project), name);
    const [before, after] = [readLatin1(path), isNeeded ? content : undefined];
    return before === after ? [] : { path, before, after, ownsDirectory: true };
  });
}

/** Warns about the dependencies that a service will not wait for. */
export function findGateLimits(gates: readonly Gate[], { shell }: GateHost): string[] {
  if (shell !== undefined) return [];
  return gates.map(
    ({ dependent, dependency }) =>
      `service ${dependent} does not wait for ${dependency}, because this host has no sh and sleep in /usr or /bin`,
  );
}
