import { copyFileSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const APPLETS = ["sh", "httpd", "wget", "sleep", "seq"];

/**
 * Builds a BusyBox image locally to avoid a download. Its `httpd` responds with the container's hostname. The tar file
 * is deleted when the callback completes.
 */
export async function withImage<T>(action: (tar: string) => Promise<T>): Promise<T> {
  const busybox = Bun.which("busybox");
  if (busybox === null) throw new Error("busybox is not installed; the Debian package is busybox-static");
  const directory = mkdtempSync(join(tmpdir(), "dcos-net-demo-"));
  try {
    const root = join(directory, "root");
    mkdirSync(join(root, "bin"), { recursive: true });
    copyFileSync(busybox, join(root, "bin/busybox"));
    for (const applet of APPLETS) symlinkSync("busybox", join(root, "bin", applet));
    symlinkSync("etc/hostname", join(root, "index.html"));
    const tar = join(directory, "image.tar");
    await Bun.$`tar -C ${root} -cf ${tar} .`.quiet();
    return await action(tar);
  } finally {
    rmSync(directory, { recursive: true });
  }
}
