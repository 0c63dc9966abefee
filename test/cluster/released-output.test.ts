import { expect } from "chai";
import { collectJoinShapes, collectLabShapes, type Shapes } from "../released/output.ts";
import { Recording } from "../released/recording.ts";
import { listSeries, startSeriesLab } from "../released/series.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, Labs } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

function itKeepsShapes(file: string, current: () => Shapes): void {
  for (const recording of Recording.containing(file)) {
    it(`keeps every key, type and enumerated value of release ${recording.release}`, () => {
      const missing = Object.entries(recording.json<Shapes>(file)).flatMap(([name, entries]) =>
        entries.filter((entry) => !current()[name]?.includes(entry)).map((entry) => `${name}: ${entry}`),
      );
      expect(missing).to.deep.equal([]);
    });
  }
}

restAtFullLevel();

describeLab("JSON output of commands and routes", function () {
  this.timeout(2 * TEST_LIMIT_MS);
  let labs: Labs;
  let shapes: Shapes;

  before(async () => {
    labs = new Labs();
    shapes = await collectLabShapes(labs);
  });
  printsLogsOfFailures(() => labs.logs());
  after(() => labs.clear());

  itKeepsShapes("output.json", () => shapes);
});

describeLab("metric series and canary checks", function () {
  this.timeout(2 * TEST_LIMIT_MS);
  const lab = useClusterLab();
  before(() => startSeriesLab(lab));

  for (const recording of Recording.containing("series.json")) {
    it(`keep every label value of release ${recording.release}`, () =>
      retry(async () => {
        const current = await listSeries(lab);
        expect(recording.json<string[]>("series.json").filter((each) => !current.includes(each))).to.deep.equal([]);
      }));
  }
});

describeLab("JSON output of init, join and token", function () {
  this.timeout(2 * TEST_LIMIT_MS);
  let hosts: BareHosts;
  let shapes: Shapes;

  before(async () => {
    hosts = await bareHosts();
    shapes = await collectJoinShapes(hosts);
  });
  after(() => hosts?.stop());

  itKeepsShapes("join-output.json", () => shapes);
});
