import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const JARS = join(import.meta.dir, "../../../.cache/jars");
const COPY_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies";

/**
 * Returns a directory with the jars of `GROUP:ARTIFACT:VERSION` and of its dependencies. If they are not cached, fetches
 * them with the machine's Maven settings.
 */
export async function ensureJars(coordinates: string): Promise<string> {
  const [group, artifact, version] = coordinates.split(":");
  const directory = join(JARS, `${artifact}-${version}`);
  if (existsSync(directory)) return directory;
  mkdirSync(JARS, { recursive: true });
  const work = mkdtempSync(`${directory}-`);
  try {
    writeFileSync(
      join(work, "pom.xml"),
      `<project>
        <modelVersion>4.0.0</modelVersion>
        <groupId>test</groupId><artifactId>jars</artifactId><version>1</version>
        <dependencies><dependency>
          <groupId>${group}</groupId><artifactId>${artifact}</artifactId><version>${version}</version>
        </dependency></dependencies>
      </project>`,
    );
    const options = [`-Dmaven.repo.local=${work}/repository`, "-DincludeScope=runtime", "-DoutputDirectory=jars"];
    const fetch = await Bun.$`mvn --batch-mode --quiet --strict-checksums ${options} ${COPY_GOAL} 2>&1`
      .cwd(work)
      .quiet()
      .nothrow();
    if (fetch.exitCode !== 0) throw new Error(`cannot fetch ${coordinates}:\n${fetch.text().slice(-2000)}`);
    if (!existsSync(directory)) renameSync(join(work, "jars"), directory);
    return directory;
  } finally {
    rmSync(work, { recursive: true });
  }
}
