import { cpSync, lstatSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { decodeHeader, encodeHeader } from "../../ipam/index-file.ts";

const ROOT = join(import.meta.dir, "../golden/released");

/** The golden files of one release. */
export class Recording {
  readonly release: string;

  constructor(release: string) {
    this.release = release;
  }

  /** Returns the recordings that contain `file`, a glob. Older releases have fewer formats. Throws if there is none. */
  static containing(file: string): Recording[] {
    const paths = [...new Bun.Glob(`*/${file}`).scanSync(ROOT)].sort();
    if (paths.length === 0) throw new Error(`no recording in ${ROOT} contains ${file}`);
    const releases = new Set(paths.map((path) => path.slice(0, path.indexOf("/"))));
    return [...releases].map((release) => new Recording(release));
  }

  path(file: string): string {
    return join(ROOT, this.release, file);
  }

  json<T>(file: string): T {
    return JSON.parse(readFileSync(this.path(file), "utf8"));
  }

  write(file: string, content: string | object): void {
    mkdirSync(dirname(this.path(file)), { recursive: true });
    writeFileSync(this.path(file), typeof content === "string" ? content : `${JSON.stringify(content, null, 2)}\n`);
  }

  /** Copies a file or directory into the recording, except for locks and sockets. */
  copy(source: string, file: string): void {
    const filter = (path: string): boolean => !/[./]lock$/.test(path) && !lstatSync(path).isSocket();
    cpSync(source, this.path(file), { recursive: true, filter });
  }
}

/** Leases from an earlier boot are released, so mark the recorded ones as belonging to this boot. */
export function setCurrentBootId(leases: string): void {
  const boot = readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  for (const path of new Bun.Glob(".dcos-net/*/header").scanSync({ cwd: leases, dot: true })) {
    const header = decodeHeader(readFileSync(join(leases, path)));
    if (header === undefined) throw new Error(`${path} can't be read any more`);
    writeFileSync(join(leases, path), encodeHeader({ ...header, boot }));
  }
}
