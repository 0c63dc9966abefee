import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { ensureBaseArchive } from "../support/machine/bare-root.ts";

const TREE = join(import.meta.dir, "../..");
const IMAGES = join(TREE, ".cache/images");

/** The name of a package list in `images/`. */
export type ImageName = "systemd" | "qemu" | "debian11" | "services" | "applications" | "ntp";

/** Returns the root directory of an image. If the image is not cached, builds it, which needs the Debian mirror. */
export async function ensureImage(name: ImageName): Promise<string> {
  const list = readFileSync(join(import.meta.dir, `images/${name}.txt`), "utf8");
  const packages = list.replace(/#.*/g, "").trim().split(/\s+/).sort();
  const script = join(import.meta.dir, name === "debian11" ? "build-debian11.sh" : "build-image.sh");
  const base = name === "debian11" ? [] : [await ensureBaseArchive()];
  const inputs = [...base.map((path) => basename(path)), readFileSync(script, "utf8"), ...packages];
  const key = Bun.hash(inputs.join("\n")).toString(16);
  const image = join(IMAGES, `${name}-${key}`);
  if (existsSync(image)) return image;

  // Images contain setuid programs that never get updates, so other users must not reach them.
  mkdirSync(IMAGES, { recursive: true, mode: 0o700 });
  const isolate = ["flock", `${image}.lock`, "unshare", "--mount", "--pid", "--fork", "--kill-child"];
  const build = await Bun.$`${isolate} bash ${script} ${TREE} ${base} ${image} ${packages} 2>&1`.quiet().nothrow();
  if (build.exitCode !== 0) throw new Error(`cannot build the ${name} image:\n${build.text().slice(-2000)}`);
  return image;
}
