import { mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Config } from "../../../../agent/config/config.ts";
import { SCHEMA } from "../../../../cli/features.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { RunningDocuments } from "../../../../l7lb/agent/documents.ts";
import { PortClaims } from "../../../../l7lb/listeners.ts";
import type { CertificateStore } from "../../../../l7lb/tls/store.ts";
import { systemClock } from "../../../../lib/clock.ts";
import type { Log } from "../../../../lib/log.ts";
import { localFacts, sourceOf } from "../../../support/l7lb/source.ts";
import { until } from "../../../support/wait.ts";

const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {} };

describe("a pool definition with a reserved name", () => {
  it("is reported and neither replaces nor stops the built-in pool", async () => {
    const directory = mkdtempSync(join(tmpdir(), "pools-"));
    // The label pool's files.
    mkdirSync(`${directory}/run/l7/external`, { recursive: true });
    const defaults = Object.fromEntries(Object.entries(SCHEMA).map(([key, { fallback }]) => [key, fallback])) as Config;
    const source = sourceOf(localFacts("node", SILENT), []);
    const write = (document: string | undefined) => source.pools.write("external", document);
    write(JSON.stringify({ name: "external", haproxy: { frontends: [], backends: [] } }));
    const pools = new RunningDocuments({
      clock: systemClock,
      files: linuxFiles,
      log: SILENT,
      source,
      certificateStore: {} as CertificateStore,
      reservedNames: ["external"],
      claims: new PortClaims(),
      onChange() {},
      config: { ...defaults, run_dir: `${directory}/run`, state_dir: `${directory}/state` },
    });
    try {
      await until(() => [...pools.reports()].length === 1, "the pool is reported");
      const problems = [...pools.reports()].flatMap((report) => [...report.problems()]);
      expect(problems.map(({ object, problem }) => `${object}: ${problem}`).join()).to.match(/^pool external: .* name/);
      write(undefined);
      await until(() => [...pools.reports()].length === 0, "the pool is no longer reported");
    } finally {
      await pools.stop();
      expect(readdirSync(`${directory}/run/l7`)).to.deep.equal(["external"]);
      rmSync(directory, { recursive: true });
    }
  });
});
