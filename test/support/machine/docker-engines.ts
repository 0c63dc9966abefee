import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { atFullLevel } from "../level.ts";
import { describePeer } from "./needs.ts";

/** The directory where scripts/install-beside stores a newer Docker, or the reason the installation failed. */
const NEWER = fileURLToPath(new URL("../../../.cache/docker", import.meta.url));
const NEWER_MISSING = `${NEWER}-missing`;
/** Each subdirectory contains a `dockerd` that adds options. */
const WRAPPERS = fileURLToPath(new URL("dockerd-wrappers", import.meta.url));
const FIRST_TIME_NAMESPACE_RELEASE = 29;
const FIRST_NFTABLES_RELEASE = 29;
const { DOCKER_DIR } = process.env;
/** Programs that all engines need to run containers. */
const BESIDE = ["containerd", "runc", "busybox"];

/** A Docker installation under test. */
export interface DockerEngine {
  /** For example, `Docker 20`. The number is omitted if the engine is not installed. */
  readonly name: string;
  /** The major version (20 for 20.10), or 0 if the engine is not installed. */
  readonly release: number;
  /** The directories of the engine's executables, which are prepended to the machine's PATH. */
  readonly directories: readonly string[];
  readonly firewall: "iptables" | "nftables";
  /** True if the engine uses time namespaces by default, but comes without a runc that supports them. */
  readonly hasOldRunc: boolean;
}

/** The Docker on PATH. */
export const DOCKER = engineIn(
  ["dockerd", "docker"].flatMap((program) => {
    const path = Bun.which(program);
    return path === null ? [] : [dirname(path)];
  }),
);

/** The Docker installed by scripts/install-beside. */
export const NEWER_DOCKER = engineIn(["usr/sbin", "usr/bin"].map((directory) => join(NEWER, directory)));

/** Returns the reason {@link NEWER_DOCKER} is unavailable, or undefined if it is installed. */
export function newerDockerMissing(): string | undefined {
  if (NEWER_DOCKER.release > 0) return undefined;
  const reason = existsSync(NEWER_MISSING) ? readFileSync(NEWER_MISSING, "utf8").trim() : "run scripts/install-beside";
  return `no newer Docker: ${reason}`;
}

/** The Docker in `DOCKER_DIR`, for releases that Debian does not package. */
const NAMED_DOCKER = engineIn(DOCKER_DIR ? [DOCKER_DIR] : []);
if (DOCKER_DIR && NAMED_DOCKER.release === 0) throw new Error(`DOCKER_DIR has no working dockerd: ${DOCKER_DIR}`);

const NEWEST = DOCKER_DIR ? NAMED_DOCKER : NEWER_DOCKER;

/** The engines that the full level adds. `unavailable` is the reason to skip one. */
const VARIANTS: readonly { label: string; engine: DockerEngine; unavailable: string | undefined }[] = [
  { label: "newer", engine: NEWER_DOCKER, unavailable: newerDockerMissing() },
  { label: "named", engine: NAMED_DOCKER, unavailable: DOCKER_DIR ? undefined : "DOCKER_DIR is not set" },
  {
    label: "nftables",
    engine: { ...NEWEST, directories: [`${WRAPPERS}/nftables`, ...NEWEST.directories], firewall: "nftables" },
    unavailable:
      NEWEST.release >= FIRST_NFTABLES_RELEASE
        ? undefined
        : `DOCKER_DIR has no Docker ${FIRST_NFTABLES_RELEASE} or later`,
  },
];

/** Returns the path of one of the engine's own executables, or null if the engine lacks it. */
export function findEngineProgram({ directories }: DockerEngine, program: string): string | null {
  return Bun.which(program, { PATH: directories.filter((each) => !each.startsWith(WRAPPERS)).join(":") });
}

/** Declares a suite that requires the Docker on PATH and the given programs. */
export function describeDocker(
  title: string,
  programs: readonly string[],
  body: (this: Mocha.Suite, engine: DockerEngine) => void,
): void {
  describePeer(`${title} (${DOCKER.name})`, { programs: ["dockerd", "docker", ...BESIDE, ...programs] }, function () {
    body.call(this, DOCKER);
  });
}

/** Runs a suite with the Docker on PATH and, at full level, again with each of {@link VARIANTS}. */
export function describeDockers(
  title: string,
  programs: readonly string[],
  body: (this: Mocha.Suite, engine: DockerEngine) => void,
): void {
  describeDocker(title, programs, body);
  atFullLevel(() => {
    for (const { label, engine, unavailable } of VARIANTS) {
      describePeer(
        `${title} (${label}: ${engine.name})`,
        { programs: [...BESIDE, ...programs], unavailable },
        function () {
          body.call(this, engine);
        },
      );
    }
  });
}

function engineIn(directories: readonly string[]): DockerEngine {
  const dockerd = directories.map((directory) => join(directory, "dockerd")).find(existsSync);
  const output = dockerd === undefined ? "" : Bun.spawnSync([dockerd, "--version"]).stdout.toString();
  const release = Number(/^Docker version (\d+)\./.exec(output)?.[1] ?? 0);
  const hasOldRunc =
    release >= FIRST_TIME_NAMESPACE_RELEASE && !directories.some((each) => existsSync(join(each, "runc")));
  return {
    name: release === 0 ? "Docker" : `Docker ${release}`,
    release,
    directories: hasOldRunc ? [`${WRAPPERS}/old-runc`, ...directories] : directories,
    firewall: "iptables",
    hasOldRunc,
  };
}
