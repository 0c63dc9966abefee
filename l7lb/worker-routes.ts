import type { Files } from "../lib/files.ts";
import type { Control } from "./control.ts";
import { type HaproxyEnvironment, MAPS, type MapName, mapFile } from "./environment.ts";
import type { Pool } from "./pool.ts";
import { buildMaps, type Maps, renderMap } from "./routes.ts";

/** The maps whose values are backend names. */
const BACKEND_MAPS: ReadonlySet<MapName> = new Set(["routes", "loose", "applications"]);

/** Reconciles the maps of the current HAProxy worker, and the files that the next worker loads. */
export class WorkerRoutes {
  readonly #control: Control;
  readonly #files: Files;
  readonly #environment: HaproxyEnvironment;
  /** The worker's maps. A map that no frontend uses is absent. */
  #loaded = new Map<MapName, Maps[MapName]>();

  constructor(control: Control, files: Files, environment: HaproxyEnvironment) {
    this.#control = control;
    this.#files = files;
    this.#environment = environment;
  }

  /** Reads the worker's maps. Returns true if they changed since the last read or update. */
  async read(): Promise<boolean> {
    const before = this.#loaded;
    const loaded = new Map<MapName, Maps[MapName]>();
    for (const name of MAPS) {
      const lines = await this.#control.readMap(name);
      if (lines !== undefined) loaded.set(name, lines);
    }
    this.#loaded = loaded;
    return !Bun.deepEquals(before, loaded);
  }

  /**
   * Updates the maps and returns the number that changed. A route to a backend that the worker does not have yet keeps
   * its previous backend until the reload.
   */
  async sync(pool: Pool, hasBackend: (name: string) => boolean): Promise<number> {
    const desired = buildMaps(pool);
    let changes = 0;
    for (const [name, loaded] of this.#loaded) {
      const previous = new Map(loaded);
      const lines = desired[name].flatMap(([key, value]) => {
        const usable = !BACKEND_MAPS.has(name) || hasBackend(value) ? value : previous.get(key);
        return usable === undefined ? [] : [[key, usable] as const];
      });
      if (Bun.deepEquals(lines, loaded)) continue;
      await this.#control.setMap(name, lines);
      this.#loaded.set(name, lines);
      this.#files.replace(mapFile(this.#environment, name), renderMap(lines), 0o644);
      changes += 1;
    }
    return changes;
  }
}

/** Writes the map files of a pool. */
export function writeMaps(files: Files, environment: Pick<HaproxyEnvironment, "maps">, pool: Pool): void {
  const maps = buildMaps(pool);
  files.makeDirectory(environment.maps, 0o755);
  for (const name of MAPS) files.replace(mapFile(environment, name), renderMap(maps[name]), 0o644);
}
