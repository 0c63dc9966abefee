import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** The programs required for the Docker demo, with their Debian packages. */
const PROGRAMS = {
  dockerd: "docker.io",
  docker: "docker.io",
  containerd: "containerd",
  runc: "runc",
  busybox: "busybox-static",
};
const APPLETS = ["sh", "mkdir", "hostname", "httpd", "wget", "nslookup"];
const CGROUPS = "/sys/fs/cgroup";

/** Describes the missing programs, or returns undefined if Docker can run. */
export function dockerProblem(): string | undefined {
  const missing = Object.entries(PROGRAMS).filter(([program]) => Bun.which(program) === null);
  if (missing.length === 0) return undefined;
  const packages = [...new Set(missing.map(([, name]) => name))].join(" ");
  return `${missing.map(([program]) => program).join(", ")} missing (Debian: ${packages})`;
}

/** Builds a BusyBox image locally to avoid a download. The tar file is deleted when the callback completes. */
export async function withImage<T>(action: (tar: string) => Promise<T>): Promise<T> {
  const directory = mkdtempSync(join(tmpdir(), "dcos-net-demo-"));
  try {
    const bin = join(directory, "root/bin");
    mkdirSync(bin, { recursive: true });
    copyFileSync(Bun.which("busybox") ?? "", join(bin, "busybox"));
    for (const applet of APPLETS) symlinkSync("busybox", join(bin, applet));
    const tar = join(directory, "image.tar");
    await Bun.$`tar -C ${join(directory, "root")} -cf ${tar} .`.quiet();
    return await action(tar);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** Lists the remaining cgroups of a lab's Docker containers. */
export function listCgroups(lab: string): string[] {
  const all = readdirSync(CGROUPS, { withFileTypes: true }).filter((entry) => entry.isDirectory());
  const paths = [CGROUPS, ...all.map(({ name }) => join(CGROUPS, name))];
  return paths.flatMap((path) => readdirSync(path)).filter((name) => name.startsWith(`dcos-net-${lab}-`));
}
