import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { buildDeb } from "../hosts/deb.ts";
import { QemuHost } from "../hosts/qemu-host.ts";

export const QEMU_NEEDS = {
  programs: ["dpkg-deb", "debootstrap", "zstd"],
  unavailable: process.arch === "x64" ? undefined : "the QEMU image needs an x86-64 machine",
};

/** Boots a machine that has Bun and the bundled programs in /suite. The paths are relative to this directory. */
export async function bootWithPrograms(programs: readonly string[]): Promise<QemuHost> {
  const files: Record<string, Blob> = { "/suite/bun": Bun.file(process.execPath) };
  for (const program of programs) {
    const { outputs } = await Bun.build({ entrypoints: [join(import.meta.dir, program)], target: "bun" });
    files[`/suite/${basename(program)}`] = new Blob(outputs);
  }
  const directory = mkdtempSync(join(tmpdir(), "deb-"));
  try {
    return await QemuHost.start(await buildDeb(directory), files);
  } finally {
    rmSync(directory, { recursive: true });
  }
}
