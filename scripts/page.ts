import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";

// The executable embeds the web UI as four compressed files: the script, style sheet, HTML page and icon.

const ROOT = join(import.meta.dir, "..");
const TARGET = join(ROOT, "dist/ui");

/** Builds the web UI into dist/ui, which web/api/files.ts embeds. Returns the absolute paths of the bundled files. */
export async function buildPage(): Promise<string[]> {
  const built = await Bun.build({
    entrypoints: [join(ROOT, "web/page.tsx"), join(ROOT, "web/page.css")],
    target: "browser",
    format: "iife",
    minify: true,
    metafile: true,
  });
  mkdirSync(TARGET, { recursive: true });
  for (const output of built.outputs) {
    const name = output.path.endsWith(".css") ? "page.css" : "page.js";
    write(name, new Uint8Array(await output.arrayBuffer()));
  }
  for (const name of ["index.html", "icon.svg"]) write(name, readFileSync(join(ROOT, "web", name)));
  return Object.keys(built.metafile?.inputs ?? {}).map((input) => resolve(input));
}

function write(name: string, content: Uint8Array<ArrayBuffer>): void {
  const path = join(TARGET, `${name}.gz`);
  rmSync(path, { force: true });
  writeFileSync(path, Bun.gzipSync(content, { level: 9 }));
}

if (import.meta.main) await buildPage();
